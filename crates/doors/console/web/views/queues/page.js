// The page of a queue below its heading: its counts, leases, open and failed messages, and settings.

import { listQueueMessages } from "../../api/calls/queues.js";
import { useStore } from "../../api/store.js";
import { denial } from "../../app/context.js";
import { href, replaceQuery, route } from "../../app/router.js";
import { count, counted } from "../../text/units.js";
import { age, box, card, definitions, link, muted, plain } from "../../ui/elements.js";
import { Select } from "../../ui/fields.js";
import { tabs } from "../../ui/page.js";
import { Fragment, h } from "../../vendor/preact.js";
import { lagChart, outcomeChart } from "../groups/charts.js";
import { members } from "../groups/members.js";
import { failedActions } from "./actions.js";
import { QueueMessages, STATES } from "./messages.js";
import { QueueSettings } from "./settings.js";

export const QUEUE_TABS = { overview: "Overview", messages: "Open messages", failed: "Failed", settings: "Settings" };

/** Returns the state of the messages that a tab lists. @param {string} tab */
function stateOf(tab) {
	const { state = "" } = route.value.query;
	return tab === "failed" ? tab : tab === "overview" ? "leased" : Object.hasOwn(STATES, state) ? state : undefined;
}

/** @param {string} name @param {string} tab */
export const queueCalls = (name, tab) =>
	tab === "settings" ? [] : [listQueueMessages(name, { state: stateOf(tab), after: route.value.query.after })];

/** @param {Api.Queue} queue */
export const queueSummary = ({ topic }) =>
	topic === null
		? "A queue that has no topic yet, or one that you may not see"
		: ["A queue of ", link(href(["topics", topic]), plain(topic))];

/** @param {{group: Api.Group, queue: Api.Queue, tab: string, samples: import("../groups/charts.js").Progress[]}} props */
export function QueueDetails({ group, queue, tab, samples }) {
	useStore(route);
	const state = stateOf(tab);
	const maySelect = state !== "leased" && !denial(group, "alter", "this queue");
	const messages = h(QueueMessages, { key: state, name: group.name, queue, state, maySelect });
	const filter = h(Select, {
		label: "State",
		isBare: true,
		options: { "": "All states", ...STATES },
		value: state ?? "",
		onValue: (value) => replaceQuery({ state: value, after: null }),
	});
	return h(
		Fragment,
		null,
		tabs(["groups", group.name], QUEUE_TABS, tab),
		tab === "overview" && [
			figures(group, queue),
			box(
				"columns",
				card({ title: "Backlog" }, lagChart(samples, "Messages")),
				card({ title: "Messages per second" }, outcomeChart(samples)),
			),
			card({ title: "Totals" }, totals(queue)),
			group.members.length > 0 && card({ title: "Share consumers" }, members(group)),
			card({ title: counted(queue.waiting_takes, "idle worker") }, idleWorkers(queue)),
			card({ title: "Leases" }, messages),
		],
		tab === "messages" && card({ title: "Open messages", aside: filter }, messages),
		tab === "failed" && card({ title: `${count(queue.failed)} failed`, aside: failedActions(group, queue) }, messages),
		tab === "settings" && box("columns top", card({ title: "Settings" }, h(QueueSettings, { group, queue }))),
	);
}

/** @param {Api.Group} group @param {Api.Queue} queue */
function figures({ name, oldest_unread: oldest }, queue) {
	/** @param {keyof typeof STATES} state @returns {[Child, Child]} */
	const open = (state) => [STATES[state], link(href(["groups", name, "messages"], { state }), count(queue[state]))];
	return definitions("figures dense", [
		["Backlog", queue.backlog === null ? "unknown" : count(queue.backlog)],
		["Oldest", age(oldest)],
		open("ready"),
		open("blocked"),
		open("leased"),
		open("waiting"),
		["Failed", link(href(["groups", name, "failed"]), count(queue.failed))],
	]);
}

/** @param {Api.Queue} queue */
const idleWorkers = ({ idle_workers: names = [], waiting_takes: takes }) =>
	names.length > 0
		? h("p", null, plain(names.join(", ")))
		: muted(takes > 0 ? "They gave no names." : "No worker waits for a message.");

/** @param {Api.Queue} queue */
const totals = ({ totals: { acked, nacked, expired, failed, lost } }) =>
	definitions("facts", [
		["Acknowledged", count(acked)],
		["Nacked", count(nacked)],
		["Leases expired", count(expired)],
		["Failed", count(failed)],
		["Lost", [count(lost), lost > 0 && muted(" deleted before they were finished")]],
	]);
