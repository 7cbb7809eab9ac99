// The list of consumer groups and queues: all of them, or those of one topic.

import { listGroups } from "../../api/calls/groups.js";
import { useStore } from "../../api/store.js";
import { href, replaceQuery, route } from "../../app/router.js";
import { count, counted } from "../../text/units.js";
import { age, badge, box, empty, link, notice, plain, sentence } from "../../ui/elements.js";
import { Filter, Segments } from "../../ui/fields.js";
import { Page, loaded } from "../../ui/page.js";
import { useSortedList } from "../../ui/sorting.js";
import { PAGE_ROWS, Pager, table } from "../../ui/table.js";
import { h } from "../../vendor/preact.js";
import { newQueueButton } from "../queues/settings.js";

/** The largest page in which the node includes diagnoses and the oldest unread messages. */
const SORTED_ROWS_MAX = 100;

/** @type {import("../../ui/sorting.js").Keys<Api.Group>} */
const SORT_KEYS = {
	name: (it) => it.name,
	state: (it) => (it.diagnosis?.length ? 3 : it.state === "empty" ? 0 : it.state === "stable" ? 1 : 2),
	topics: (it) => topicsOf(it)[0],
	members: (it) => (it.queue && it.members.length === 0 ? null : it.members.length),
	lag: (it) => it.lag,
	oldest: (it) => (it.oldest_unread === undefined ? null : -it.oldest_unread),
};

/** @param {string} [topic] @param {{max: number, after?: string}} [page] */
function currentCall(topic, { max, after } = { max: PAGE_ROWS, after: route.value.query.after }) {
	const { q, sort } = route.value.query;
	return listGroups({ contains: q || undefined, topic, max, ...(sort === "lag" ? { sort } : { after }) });
}

export function GroupsPage() {
	useStore(route);
	return h(
		Page,
		{ title: "Groups & queues", calls: [currentCall()], actions: newQueueButton() },
		h(GroupList, { topic: undefined }),
	);
}

/** @param {{topic?: Api.Topic}} props */
export function GroupList({ topic }) {
	const { q = "", sort = "", after } = useStore(route).query;
	const { query, rows, sorting, isTooLong } = useSortedList({
		callOf: (/** @type {{max: number, after?: string}} */ page) => currentCall(topic?.name, page),
		rowsOf: (it) => it.groups,
		keys: SORT_KEYS,
		rowsMax: SORTED_ROWS_MAX,
		order: sort === "lag" ? sort : undefined,
	});
	const command = `\`hark sub ${topic?.name ?? "TOPIC"} --group NAME\``;
	const none =
		q || after
			? empty("search", "No group matches", "Change the filter to see other groups.")
			: sort
				? empty("check", "No group is behind", "Every message has been committed.")
				: empty(
						"people",
						"No groups yet",
						sentence(`A group shares the work on a topic, and remembers its position. Start one with ${command}`),
					);
	return box(
		"card",
		box(
			"toolbar",
			h(Filter, { label: "Filter by name", value: q, onValue: (value) => replaceQuery({ q: value, after: null }) }),
			h(Segments, {
				label: "Show",
				options: { "": "All", lag: "Largest lag" },
				value: sort,
				onValue: (value) => replaceQuery({ sort: value, by: null, reverse: null, after: null }),
			}),
			topic && box("buttons end", newQueueButton(topic.name)),
		),
		loaded(query, ({ groups, total = 0, next, unavailable }) => [
			unavailable?.[0] && notice("warn", "Some groups are missing from this list.", sentence(unavailable[0].reason)),
			isTooLong &&
				notice(
					"info",
					"The list is too long to sort.",
					`Filter it to ${counted(SORTED_ROWS_MAX, "group")} or fewer. "Largest lag" covers any number.`,
				),
			groupTable(rows, none, sorting),
			total > 0 &&
				rows.length <= PAGE_ROWS &&
				h(Pager, {
					summary:
						counted(total, "group") +
						(sort ? ` with lag${total > groups.length ? `, of which these are the furthest behind` : ""}` : ""),
					name: "after",
					next: next && !query.isStale ? { after: next } : undefined,
				}),
		]),
	);
}

export const queueBadge = () => badge("plain", "queue");

/** @param {Api.Group} group */
export function stateBadge({ state, diagnosis: [finding] = [] }) {
	if (finding) return badge("warn", finding.reason.replaceAll("_", " "));
	if (state === "empty") return badge("plain", "idle");
	return state === "stable" ? badge("good", "active") : badge("info", "rebalancing");
}

/** @param {Api.Group} group */
export function topicsOf({ commits, uncommitted = [], members, queue }) {
	if (queue?.topic) return [queue.topic];
	const assigned = members.flatMap((member) => Object.keys(member.assignment));
	return [...new Set([...[...commits, ...uncommitted].map((it) => it.topic), ...assigned])].sort();
}

/** @param {Api.Group} group */
function firstTopic(group) {
	const [first, ...others] = topicsOf(group);
	return first && [link(href(["topics", first]), plain(first)), others.length > 0 && ` +${others.length}`];
}

/** @param {Api.Group[]} rows @param {Child} [none] @param {import("../../ui/table.js").Sorting} [sorting] */
export const groupTable = (rows, none, sorting) =>
	table({
		label: "Groups",
		rows,
		empty: none,
		sorting,
		keyOf: (it) => it.name,
		columns: [
			[
				"Name",
				(it) => [link(href(["groups", it.name]), plain(it.name)), it.queue && [" ", queueBadge()]],
				"wide name",
				"name",
			],
			["State", stateBadge, "", "state"],
			["Topics", firstTopic, "key minor", "topics"],
			[
				"Members",
				(it) => (it.queue && it.members.length === 0 ? "–" : count(it.members.length)),
				"number minor",
				"members",
			],
			["Lag", (it) => (it.lag === null ? "unknown" : count(it.lag)), "number", "lag"],
			["Oldest unread", (it) => age(it.oldest_unread), "number minor", "oldest"],
		],
	});
