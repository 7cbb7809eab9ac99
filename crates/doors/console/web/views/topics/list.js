// The list of topics.

import { listGroups } from "../../api/calls/groups.js";
import { getRates, listTopics } from "../../api/calls/topics.js";
import { useQuery } from "../../api/query.js";
import { useStore } from "../../api/store.js";
import { REFRESH_MS, useShared } from "../../app/context.js";
import { href, replaceQuery, route } from "../../app/router.js";
import { count, counted, rounded, size } from "../../text/units.js";
import { Button } from "../../ui/button.js";
import { HISTORY_STEP_MS } from "../../ui/chart.js";
import { openDialog } from "../../ui/dialog.js";
import { badge, box, empty, link, modeBadge, notice, plain } from "../../ui/elements.js";
import { Filter, Segments } from "../../ui/fields.js";
import { Page, loaded } from "../../ui/page.js";
import { useSortedList } from "../../ui/sorting.js";
import { PAGE_ROWS, Pager, table } from "../../ui/table.js";
import { h } from "../../vendor/preact.js";
import { topicsOf } from "../groups/list.js";
import { CreateTopic } from "./create.js";
import { limitText } from "./limits.js";
import { atLeast } from "./totals.js";

/** The largest page that the node returns. */
const SORTED_ROWS_MAX = 1000;

/** @type {import("../../ui/sorting.js").Keys<Api.TopicSummary>} */
const SORT_KEYS = {
	name: (it) => it.name,
	mode: (it) => it.mode,
	health: (it) => it.health && ["ok", "under_replicated", "unavailable"].indexOf(it.health),
	partitions: (it) => (it.mode === "leader" ? it.partitions : null),
	replicas: (it) => it.replication_factor,
	messages: (it) => it.records,
	size: (it) => it.bytes,
};

/** @param {Api.Topic["health"]} health */
export const healthBadge = (health) =>
	health === "ok"
		? badge("good", "healthy")
		: health && badge(health === "unavailable" ? "bad" : "warn", health.replace("_", "-"));

export function TopicsPage() {
	const { q = "", show = "", after } = useStore(route).query;
	const { identity } = useShared();
	const mode = show === "leader" || show === "gossip" ? show : undefined;
	/** @param {Api.TopicFilter} page */
	const callOf = (page) =>
		listTopics({ contains: q.trim() || undefined, mode, degraded: show === "degraded" || undefined, ...page });
	const rateOf = usePublishRates();
	const groupsOf = useGroupCounts();
	const { query, rows, sorting, isTooLong } = useSortedList({
		callOf,
		rowsOf: (it) => it.topics,
		keys: { ...SORT_KEYS, rate: (it) => rateOf?.(it) },
		rowsMax: SORTED_ROWS_MAX,
	});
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
		{ title: "Topics", calls: [callOf({ after, max: PAGE_ROWS }), getRates()], actions: create },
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
			loaded(query, ({ total = 0, next }) => [
				isTooLong &&
					notice(
						"info",
						"The list is too long to sort.",
						`Filter it to ${counted(SORTED_ROWS_MAX, "topic")} or fewer.`,
					),
				topicTable(rows, none, sorting, { rateOf, groupsOf }),
				total > 0 &&
					rows.length <= PAGE_ROWS &&
					h(Pager, {
						summary: counted(total, "topic"),
						name: "after",
						next: next && !query.isStale ? { after: next } : undefined,
					}),
			]),
		),
	);
}

/** Returns a lookup of the messages published per second, unless the node does not report them. */
function usePublishRates() {
	const { data } = useQuery(getRates(), HISTORY_STEP_MS);
	const rates = new Map(data?.topics.map((it) => [it.name, it.rates.records_published]));
	return data && ((/** @type {Api.TopicSummary} */ { name }) => rates.get(name) ?? 0);
}

/** Returns a lookup of the number of groups and queues that read a topic. It is a lower bound if one page lacks some. */
function useGroupCounts() {
	const { data } = useQuery(listGroups({ max: SORTED_ROWS_MAX }), 10 * REFRESH_MS);
	const readers = Map.groupBy(data?.groups.flatMap(topicsOf) ?? [], (it) => it);
	return (/** @type {string} */ name) => (data ? (data.next ? "≥ " : "") + count(readers.get(name)?.length ?? 0) : "–");
}

/** @param {Api.TopicSummary} topic */
function retentionText(topic) {
	const limits = /** @type {const} */ (["retention_ms", "retention_bytes"]);
	return (
		limits.flatMap((name) => (topic[name] === undefined ? [] : limitText(name, topic[name]))).join(", ") || "no limit"
	);
}

/**
 * @param {Api.TopicSummary[]} rows @param {Child} none @param {import("../../ui/table.js").Sorting} sorting
 * @param {{rateOf: ReturnType<typeof usePublishRates>, groupsOf: (name: string) => string}} lookups
 */
function topicTable(rows, none, sorting, { rateOf, groupsOf }) {
	return table({
		label: "Topics",
		rows,
		empty: none,
		sorting,
		keyOf: (it) => it.name,
		columns: [
			["Name", (it) => link(href(["topics", it.name]), plain(it.name)), "wide name", "name"],
			["Mode", (it) => modeBadge(it.mode), "minor", "mode"],
			["Health", (it) => healthBadge(it.health), "", "health"],
			["Partitions", (it) => (it.mode === "leader" ? count(it.partitions) : "per node"), "number minor", "partitions"],
			["Replicas", (it) => it.replication_factor, "number minor", "replicas"],
			[
				["Messages", h("small", null, "before compaction")],
				(it) => atLeast(it) + count(it.records),
				"number minor",
				"messages",
			],
			[
				["Published", h("small", null, "per second")],
				(it) => (rateOf ? rounded(rateOf(it)) : "–"),
				"number minor",
				"rate",
			],
			["Size", (it) => atLeast(it) + size(it.bytes), "number minor", "size"],
			["Retention", retentionText, "minor"],
			["Groups", (it) => link(href(["topics", it.name, "groups"]), groupsOf(it.name)), "number minor"],
		],
	});
}
