// The page of a topic, with its tabs.

import { getHistory } from "../../api/calls/cluster.js";
import { listGroups } from "../../api/calls/groups.js";
import { browse, stream } from "../../api/calls/messages.js";
import { getProgress, getTopic } from "../../api/calls/topics.js";
import { useQuery } from "../../api/query.js";
import { useStore } from "../../api/store.js";
import { REFRESH_MS } from "../../app/context.js";
import { href, route } from "../../app/router.js";
import { counted, size } from "../../text/units.js";
import { box, empty, link, modeBadge } from "../../ui/elements.js";
import { NotFound, Page, loaded, tabs } from "../../ui/page.js";
import { PAGE_ROWS } from "../../ui/table.js";
import { h } from "../../vendor/preact.js";
import { GroupList } from "../groups/list.js";
import { KeyTable, keysCall } from "../keys/table.js";
import { MessageBrowser, currentFilter } from "../messages/browser.js";
import { Publisher } from "../messages/publish.js";
import { Scheduled, scheduledCall } from "../messages/scheduled.js";
import { healthBadge } from "./list.js";
import { ModeSwitch } from "./mode.js";
import { Rates } from "./rates.js";
import { Replicas } from "./replicas.js";
import { Settings } from "./settings.js";
import { atLeast, isCompacted } from "./totals.js";
import { OpenTransactions } from "./transactions.js";

/** @type {Map<string, {label: string, view: (props: {topic: Api.Topic}) => Child, calls: (name: string) => Call[]}>} */
const TABS = new Map([
	[
		"messages",
		{
			label: "Messages",
			view: MessageBrowser,
			calls: (name) => [
				browse(name, { ...currentFilter(), max: PAGE_ROWS }),
				stream(name, { partition: currentFilter().partition }),
			],
		},
	],
	["keys", { label: "Keys", view: KeyTable, calls: (name) => [keysCall(name)] }],
	["publish", { label: "Publish", view: Publisher, calls: (name) => [getTopic(name)] }],
	["scheduled", { label: "Scheduled", view: Scheduled, calls: (name) => [scheduledCall(name)] }],
	["rates", { label: "Rates", view: Rates, calls: (topic) => [getHistory({ topic })] }],
	["replicas", { label: "Replicas", view: Replicas, calls: (name) => [getProgress(name), getTopic(name)] }],
	["groups", { label: "Groups", view: GroupList, calls: (topic) => [listGroups({ topic })] }],
	["mode", { label: "Mode", view: ModeSwitch, calls: (name) => [getProgress(name)] }],
	["settings", { label: "Settings", view: Settings, calls: (name) => [getTopic(name)] }],
]);

/** Only a compacted topic links to its keys. @param {Api.Topic | undefined} topic @param {string} current */
function labelsOf(topic, current) {
	const hasKeys = current === "keys" || (topic && isCompacted(topic));
	const shown = [...TABS].filter(([tab]) => tab !== "keys" || hasKeys);
	return Object.fromEntries(shown.map(([tab, { label }]) => [tab, label]));
}

/** @param {{name: string, tab?: string}} props */
export function TopicPage({ name, tab = "messages" }) {
	useStore(route);
	const query = useQuery(getTopic(name), REFRESH_MS);
	const current = TABS.get(tab);
	if (!current) return h(NotFound, null);
	if (query.error?.code === "unknown_topic") {
		const text = "It was deleted, or has not been created yet. It appears here as soon as it exists.";
		return h(
			Page,
			{ title: name, parent: "Topics" },
			box("card", empty("layers", "No such topic", text, link(href(["topics"]), "All topics"))),
		);
	}
	const topic = query.data;
	return h(
		Page,
		{
			title: name,
			parent: "Topics",
			badges: topic && [modeBadge(topic.mode), healthBadge(topic.health)],
			summary: topic ? summaryOf(topic) : "\u00a0",
			calls: current.calls(name),
		},
		topic && h(OpenTransactions, { topics: [name] }),
		tabs(["topics", name], labelsOf(topic, tab), tab),
		loaded(query, (data) => h(current.view, { topic: data })),
	);
}

/** @param {Api.Topic} topic */
const summaryOf = (topic) =>
	[
		(isCompacted(topic) ? "Compacted from " : "") + atLeast(topic) + counted(topic.records ?? 0, "message"),
		atLeast(topic) + size(topic.bytes),
		counted(topic.partitions.length, topic.mode === "leader" ? "partition" : "origin log"),
		counted(topic.replication_factor, "replica"),
	].join(" · ");
