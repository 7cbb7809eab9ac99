// The cluster: its hypercube, one selected node, and the tables of all nodes and connections.

import { getStats, listConnections, listNodes } from "../../api/calls/cluster.js";
import { getProgress, suggestTopics } from "../../api/calls/topics.js";
import { useQuery } from "../../api/query.js";
import { useStore } from "../../api/store.js";
import { REFRESH_MS, denial, percentUsed, useShared } from "../../app/context.js";
import { href, hrefWith, replaceQuery, route } from "../../app/router.js";
import { Cube } from "../../cube/cube.js";
import { marksOf } from "../../cube/marks.js";
import { labelOf, stateOf } from "../../cube/nodes.js";
import { count, counted, size } from "../../text/units.js";
import { badge, box, card, empty, link, meter, muted, plain, span } from "../../ui/elements.js";
import { Loading, Page } from "../../ui/page.js";
import { table } from "../../ui/table.js";
import { TopicInput } from "../../ui/topic-input.js";
import { h } from "../../vendor/preact.js";
import { Confinements } from "./confinements.js";
import { Connections } from "./connections.js";
import { NodeCard, roleOf } from "./node.js";

export function ClusterPage() {
	const { identity, status, stats } = useShared();
	const { topic = "", node } = useStore(route).query;
	// While a name is being typed, it is not a topic yet.
	const exists = useQuery(topic ? suggestTopics(topic) : null).data;
	const isTopic = exists?.topics.includes(topic) || exists?.next !== undefined;
	const { data: progress } = useQuery(isTopic ? getProgress(topic) : null, REFRESH_MS);
	const denied = denial(identity, "describe", "the cluster");
	if (denied) return h(Page, { title: "Cluster" }, box("card", empty("key", "You may not see the cluster", denied)));
	if (!status) return h(Page, { title: "Cluster" }, h(Loading, null));

	const selected = status.nodes.find(({ id }) => String(id) === (node ?? String(status.id)));
	const marks = progress?.topic === topic ? marksOf(progress) : undefined;
	const voters = status.nodes.filter(({ role }) => role === "voter").length;
	const majority = status.has_majority === false ? "no majority" : "majority reachable";
	const picker = h(TopicInput, {
		label: "Show where a topic lives",
		placeholder: "Locate a topic",
		isFilter: true,
		value: topic,
		onValue: (value) => replaceQuery({ topic: value.trim() }),
	});
	return h(
		Page,
		{
			title: "Cluster",
			summary: [counted(status.nodes.length, "node"), counted(voters, "voter"), majority].join(" · "),
			calls: [listNodes(), getStats(), listConnections(), ...(marks ? [getProgress(topic)] : [])],
		},
		box(
			"columns with-side",
			card(
				{
					title: "Hypercube",
					aside: box("buttons", marks && link(href(["topics", topic, "replicas"]), "Replicas"), picker),
				},
				h(Cube, { marks, isDetailed: true, selected: selected?.id, hrefOf: (id) => hrefWith({ node: id }) }),
			),
			selected
				? h(NodeCard, { node: selected })
				: box("card", empty("cube", "No such node", "Choose a node in the hypercube.")),
		),
		card({ title: "Nodes" }, nodeTable(status, stats)),
		h(Confinements, { status }),
		h(Connections, { nodes: status.nodes }),
	);
}

/** @param {Api.Status} status @param {Api.Stats | undefined} stats */
function nodeTable(status, stats) {
	const figures = new Map(stats?.nodes.map((node) => [node.id, node]));
	return table({
		label: "Nodes",
		rows: status.nodes,
		keyOf: (it) => it.id,
		columns: [
			[
				"Name",
				(it) => [link(hrefWith({ node: it.id }), plain(labelOf(it))), it.id === status.id && muted(" (this node)")],
				"wide name",
			],
			["Corner", (it) => h("code", null, it.corner), "minor"],
			["State", (it) => badge(...stateOf(it))],
			["Role", roleOf, "minor"],
			["Address", (it) => plain(it.http), "minor"],
			["Leads", (it) => count(figures.get(it.id)?.partitions_led), "number minor"],
			[
				"Disk",
				({ disk }) =>
					disk ? span("gauge", meter(percentUsed(disk), "Disk used"), `${size(disk.free_bytes)} free`) : "–",
				"minor",
			],
		],
	});
}
