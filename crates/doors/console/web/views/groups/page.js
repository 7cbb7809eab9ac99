// The page of a group: why it is stuck, its lag, its members and its commits. A queue shares the heading and the findings.

import { getHistory } from "../../api/calls/cluster.js";
import { getGroup } from "../../api/calls/groups.js";
import { useQuery } from "../../api/query.js";
import { useStore } from "../../api/store.js";
import { REFRESH_MS } from "../../app/context.js";
import { href, route } from "../../app/router.js";
import { count } from "../../text/units.js";
import { age, box, card, definitions, empty, link, muted, notice, plain, sentence } from "../../ui/elements.js";
import { NotFound, Page, loaded } from "../../ui/page.js";
import { table } from "../../ui/table.js";
import { Fragment, h } from "../../vendor/preact.js";
import { QUEUE_TABS, QueueDetails, queueCalls, queueSummary } from "../queues/page.js";
import { OpenTransactions } from "../topics/transactions.js";
import { groupActions } from "./actions.js";
import { lagChart, useProgress } from "./charts.js";
import { queueBadge, stateBadge } from "./list.js";
import { members, nameOf } from "./members.js";
import { skipButton } from "./reset.js";

/** @param {{name: string, tab?: string}} props */
export function GroupPage({ name, tab = "overview" }) {
	useStore(route);
	const query = useQuery(getGroup(name), REFRESH_MS);
	const group = query.data;
	const queue = group?.queue;
	const samples = useProgress(group);
	if (!Object.hasOwn(QUEUE_TABS, tab)) return h(NotFound, null);
	return h(
		Page,
		{
			title: name,
			parent: "Groups",
			badges: group && [queue && queueBadge(), stateBadge(group)],
			summary: queue && queueSummary(queue),
			calls: [getGroup(name), getHistory({ group: name }), ...(queue ? queueCalls(name, tab) : [])],
			actions: group && groupActions(group),
		},
		query.error?.code === "unknown_group"
			? box(
					"card",
					empty(
						"people",
						"No such group",
						"A group exists once a consumer has joined it.",
						link(href(["groups"]), "All groups"),
					),
				)
			: loaded(query, (data) => [
					findings(data, tab),
					queue
						? h(QueueDetails, { group: data, queue, tab, samples })
						: details(data, lagChart(samples, "Uncommitted messages")),
				]),
	);
}

/** @param {Api.Group} group @param {string} tab */
function findings(group, tab) {
	const { diagnosis = [], uncommitted = [], queue } = group;
	const lagging = [...group.commits, ...uncommitted].filter((it) => it.lag !== 0);
	const topics = queue?.topic ? [queue.topic] : [...new Set(lagging.map((it) => it.topic))];
	return box(
		"stack tight",
		diagnosis.map(({ reason, message, advice }) => {
			if (reason === "failed_messages" && tab === "failed") return null;
			const finding = notice("warn", sentence(message), sentence(advice));
			return reason === "open_transaction" ? h(OpenTransactions, { key: reason, topics, fallback: finding }) : finding;
		}),
	);
}

/** @param {Api.Group} group @param {Child} chart */
const details = (group, chart) =>
	h(
		Fragment,
		null,
		definitions("figures", [
			["Lag", group.lag === null ? "unknown" : count(group.lag)],
			["Oldest unread", age(group.oldest_unread)],
			["Members", count(group.members.length)],
			["Last commit", age(group.last_commit, " ago")],
		]),
		box("columns", card({ title: "Lag" }, chart), card({ title: "Members" }, members(group))),
		card({ title: "Partitions" }, commits(group)),
	);

/** @param {Api.Group} group */
function commits(group) {
	const owners = new Map(
		group.members.flatMap((member) =>
			Object.entries(member.assignment).flatMap(([topic, ids]) => ids.map((id) => [`${topic} ${id}`, nameOf(member)])),
		),
	);
	const uncommitted = new Set(group.uncommitted);
	/** @param {Api.Group["commits"][number]} commit */
	const keyOf = ({ topic, partition }) => `${topic} ${partition}`;
	/** @param {Api.Group["commits"][number]} commit */
	const unread = ({ topic, partition, offset }) =>
		href(["topics", topic], { partition, from: offset, order: "oldest" });
	/** @type {import("../../ui/table.js").Column<Api.Group["commits"][number]>} */
	const skip = ["Actions", (it) => Boolean(it.lag) && skipButton(group, it), "actions"];
	return table({
		label: "Partitions",
		rows: [...group.commits, ...uncommitted].sort(
			(a, b) => a.topic.localeCompare(b.topic) || a.partition - b.partition,
		),
		empty: muted("The group has not read anything yet."),
		keyOf,
		columns: [
			["Topic", (it) => link(href(["topics", it.topic]), plain(it.topic)), "wide"],
			["Partition", (it) => it.partition, "number"],
			["Consumer", (it) => plain(owners.get(keyOf(it)) ?? "–"), "key minor"],
			["Next offset", (it) => [uncommitted.has(it) && muted("no commit, "), it.offset], "number minor"],
			["End", (it) => it.end ?? "–", "number minor"],
			[
				"Lag",
				(it) =>
					it.lag === null ? h("span", { title: it.reason }, "unknown") : it.lag ? link(unread(it), count(it.lag)) : 0,
				"number",
			],
			["Oldest unread", (it) => age(it.oldest_unread), "number minor"],
			...(group.members.length === 0 && group.lag !== 0 ? [skip] : []),
		],
	});
}
