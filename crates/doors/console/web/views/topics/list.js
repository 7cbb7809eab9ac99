// The list of topics.

import { listTopics } from "../../api/calls/topics.js";
import { useQuery } from "../../api/query.js";
import { useStore } from "../../api/store.js";
import { REFRESH_MS, useShared } from "../../app/context.js";
import { href, replaceQuery, route } from "../../app/router.js";
import { count, counted, size } from "../../text/units.js";
import { Button } from "../../ui/button.js";
import { openDialog } from "../../ui/dialog.js";
import { badge, box, empty, link, modeBadge, plain } from "../../ui/elements.js";
import { Filter, Segments } from "../../ui/fields.js";
import { Page, loaded } from "../../ui/page.js";
import { PAGE_ROWS, Pager, table } from "../../ui/table.js";
import { h } from "../../vendor/preact.js";
import { CreateTopic } from "./create.js";
import { atLeast } from "./totals.js";

/** @param {Api.Topic["health"]} health */
export const healthBadge = (health) =>
	health === "ok"
		? badge("good", "healthy")
		: health && badge(health === "unavailable" ? "bad" : "warn", health.replace("_", "-"));

export function TopicsPage() {
	const { q = "", show = "", after } = useStore(route).query;
	const { identity } = useShared();
	const mode = show === "leader" || show === "gossip" ? show : undefined;
	const call = listTopics({
		contains: q.trim() || undefined,
		mode,
		degraded: show === "degraded" || undefined,
		after,
		max: PAGE_ROWS,
	});
	const query = useQuery(call, REFRESH_MS);
	const create = h(
		Button,
		{
			kind: "primary",
			symbol: "plus",
			denied: identity.can_create_topics ? undefined : 'You need the right "create" on a topic.',
			onClick: () => openDialog("New topic", h(CreateTopic, null)),
		},
		"New topic",
	);
	const none =
		q || show || after
			? empty("search", "No topic matches", "Change the filter to see other topics.")
			: empty(
					"layers",
					"No topics yet",
					"A topic is a named log of messages. Create one, or just publish to its name.",
				);
	return h(
		Page,
		{ title: "Topics", calls: [call], actions: create },
		box(
			"card",
			box(
				"toolbar",
				h(Filter, { label: "Filter by name", value: q, onValue: (value) => replaceQuery({ q: value, after: null }) }),
				h(Segments, {
					label: "Show",
					options: { "": "All", leader: "Leader", gossip: "Gossip", degraded: "Degraded" },
					value: show,
					onValue: (value) => replaceQuery({ show: value, after: null }),
				}),
			),
			loaded(query, ({ topics, total = 0, next }) => [
				topicTable(topics, none),
				total > 0 &&
					h(Pager, {
						summary: counted(total, "topic"),
						name: "after",
						next: next && !query.isStale ? { after: next } : undefined,
					}),
			]),
		),
	);
}

/** @param {Api.TopicSummary[]} rows @param {Child} none */
function topicTable(rows, none) {
	return table({
		label: "Topics",
		rows,
		empty: none,
		keyOf: (it) => it.name,
		columns: [
			["Name", (it) => link(href(["topics", it.name]), plain(it.name)), "wide name"],
			["Mode", (it) => modeBadge(it.mode), "minor"],
			["Health", (it) => healthBadge(it.health)],
			["Partitions", (it) => (it.mode === "leader" ? count(it.partitions) : "per node"), "number minor"],
			["Replicas", (it) => it.replication_factor, "number minor"],
			[["Messages", h("small", null, "before compaction")], (it) => atLeast(it) + count(it.records), "number minor"],
			["Size", (it) => atLeast(it) + size(it.bytes), "number minor"],
		],
	});
}
