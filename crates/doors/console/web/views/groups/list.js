// The list of consumer groups and queues: all of them, or those of one topic.

import { listGroups } from "../../api/calls/groups.js";
import { useQuery } from "../../api/query.js";
import { useStore } from "../../api/store.js";
import { REFRESH_MS } from "../../app/context.js";
import { href, replaceQuery, route } from "../../app/router.js";
import { count, counted } from "../../text/units.js";
import { age, badge, box, empty, link, notice, plain, sentence } from "../../ui/elements.js";
import { Filter, Segments } from "../../ui/fields.js";
import { Page, loaded } from "../../ui/page.js";
import { PAGE_ROWS, Pager, table } from "../../ui/table.js";
import { h } from "../../vendor/preact.js";
import { newQueueButton } from "../queues/settings.js";

/** @param {string} [topic] */
function currentCall(topic) {
	const { q, sort, after } = route.value.query;
	return listGroups({ contains: q || undefined, topic, max: PAGE_ROWS, ...(sort === "lag" ? { sort } : { after }) });
}

export function GroupsPage() {
	useStore(route);
	return h(
		Page,
		{ title: "Groups", calls: [currentCall()], actions: newQueueButton() },
		h(GroupList, { topic: undefined }),
	);
}

/** @param {{topic?: Api.Topic}} props */
export function GroupList({ topic }) {
	const { q = "", sort = "", after } = useStore(route).query;
	const query = useQuery(currentCall(topic?.name), REFRESH_MS);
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
				label: "Sort",
				options: { "": "By name", lag: "Largest lag" },
				value: sort,
				onValue: (value) => replaceQuery({ sort: value, after: null }),
			}),
			topic && box("buttons end", newQueueButton(topic.name)),
		),
		loaded(query, ({ groups, total = 0, next, unavailable }) => [
			unavailable?.[0] && notice("warn", "Some groups are missing from this list.", sentence(unavailable[0].reason)),
			groupTable(groups, none),
			total > 0 &&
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

/** @param {Api.Group[]} rows @param {Child} [none] */
export const groupTable = (rows, none) =>
	table({
		label: "Groups",
		rows,
		empty: none,
		keyOf: (it) => it.name,
		columns: [
			["Name", (it) => [link(href(["groups", it.name]), plain(it.name)), it.queue && [" ", queueBadge()]], "wide name"],
			["State", stateBadge],
			["Topics", firstTopic, "key minor"],
			["Members", (it) => (it.queue ? "–" : count(it.members.length)), "number minor"],
			["Lag", (it) => (it.lag === null ? "unknown" : count(it.lag)), "number"],
			["Oldest unread", (it) => age(it.oldest_unread), "number minor"],
		],
	});
