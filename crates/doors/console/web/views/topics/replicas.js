// Where a topic is stored, and how far each node is behind.

import { getProgress } from "../../api/calls/topics.js";
import { useQuery } from "../../api/query.js";
import { useShared } from "../../app/context.js";
import { hrefOn } from "../../app/router.js";
import { Cube } from "../../cube/cube.js";
import { behind, marksOf } from "../../cube/marks.js";
import { useLabels } from "../../cube/nodes.js";
import { count, listed, rounded, size } from "../../text/units.js";
import { Chart, useSamples } from "../../ui/chart.js";
import { age, badge, box, card, commas, link, muted, notice, plain, sentence, span } from "../../ui/elements.js";
import { loaded } from "../../ui/page.js";
import { table } from "../../ui/table.js";
import { Fragment, h } from "../../vendor/preact.js";
import { SubscriptionButton } from "./subscription.js";
import { isCompacted } from "./totals.js";

export const PROGRESS_MS = 1000;
/** A node counts as lagging once it is behind in this many samples in a row. Under load, all are behind now and then. */
const LAGGING_SAMPLES = 5;

/** @typedef {(id: number) => string} Labels */

/** @param {{topic: Api.Topic}} props */
export function Replicas({ topic }) {
	const query = useQuery(getProgress(topic.name), PROGRESS_MS);
	const label = useLabels(topic.node_names);
	const { status } = useShared();
	const samples = useSamples(
		query.data && { time: query.data.time, lacking: lacking(query.data), late: lateNodes(query.data) },
	);
	const series = [{ label: "Copies still missing", values: samples.map((sample) => sample.lacking) }];
	return loaded(query, (progress) =>
		h(
			Fragment,
			null,
			h("div", { "aria-label": "Convergence", role: "group" }, verdict(progress, label)),
			box(
				"columns",
				status &&
					card(
						{ title: "Where it lives", aside: topic.mode === "gossip" && h(SubscriptionButton, { topic }) },
						h(Cube, { marks: marksOf(progress) }),
					),
				card(
					{ title: "Replication backlog" },
					h(Chart, { times: samples.map((sample) => sample.time), series, format: rounded }),
				),
			),
			card(
				{ title: topic.mode === "gossip" ? "Origin logs on each node" : "Partitions on each node" },
				grid(topic, { ...progress, nodes: worstFirst(progress.nodes, samples) }, label, status),
			),
			topic.mode === "leader" && card({ title: "Partitions" }, partitions(topic, label)),
		),
	);
}

/** @param {Api.Progress} progress */
const lacking = (progress) => progress.nodes.reduce((sum, node) => sum + behind(node), 0);

/** @param {Api.Progress} progress */
const lateNodes = ({ nodes }) => nodes.filter(({ logs }) => logs.some((log) => log.behind !== 0)).map((it) => it.node);

/** Puts unreachable and lagging nodes first, because the last columns may be out of sight. @param {Api.Progress["nodes"]} nodes @param {{late: number[]}[]} samples */
function worstFirst(nodes, samples) {
	const recent = samples.slice(-LAGGING_SAMPLES);
	/** @param {Api.Progress["nodes"][number]} node */
	const rank = ({ node, reachable }) => (!reachable ? 0 : recent.every(({ late }) => late.includes(node)) ? 1 : 2);
	return [...nodes].sort((a, b) => rank(a) - rank(b));
}

/** @param {Api.Progress} progress @param {Labels} label */
function verdict(progress, label) {
	const { nodes, mode, converged } = progress;
	if (converged)
		return notice("good", mode === "gossip" ? "Converged." : "In sync.", "Every replica has every message.");
	const far = nodes.filter((node) => !node.reachable).map((node) => label(node.node));
	if (far.length === 0)
		return notice("info", "Replicating.", "All nodes are reachable, and the newest messages are on their way.");
	return notice(
		"warn",
		["This node cannot reach ", plain(listed(far)), "."],
		mode === "gossip"
			? "Both sides keep accepting messages, and exchange them when the link is back. The far side may have messages that are not counted here."
			: "Replicas catch up when their nodes are back.",
	);
}

/** @param {Api.Topic} topic @param {Api.Progress} progress @param {Labels} label @param {Api.Status | undefined} status */
function grid(topic, { logs, nodes, mode }, label, status) {
	/** @param {Api.Progress["nodes"][number]} node @returns {import("../../ui/table.js").Column<Api.Progress["logs"][number]>} */
	function column({ node, reachable, heard, logs: held }) {
		const lags = new Map(held.map((log) => [log.partition, log.behind]));
		const server = status?.nodes.find((it) => it.id === node)?.http;
		const name = plain(label(node));
		const title = reachable
			? name
			: [
					server ? link(hrefOn(server), name) : name,
					h("small", null, heard === null ? "not heard" : ["heard ", age(heard, " ago")]),
				];
		/** @param {{partition: number}} log */
		function cell({ partition }) {
			const lag = lags.get(partition);
			if (lag === undefined) return muted("–", span("unseen", "not stored"));
			if (lag) return badge(reachable ? "warn" : "bad", `${count(lag)} behind`);
			return lag === null
				? badge("plain", "unknown")
				: reachable
					? badge("good", "complete")
					: badge("plain", "was complete");
		}
		return [title, cell];
	}
	return table({
		label: "Progress",
		classes: "grid",
		rows: logs,
		empty: muted("No node has accepted a message yet."),
		keyOf: (log) => log.partition,
		columns: [
			mode === "gossip"
				? ["Written by", (log) => (log.writer === null ? muted("a removed node") : plain(label(log.writer)))]
				: ["Partition", (log) => log.partition],
			[
				["Messages", isCompacted(topic) && h("small", null, "before compaction")],
				(log) => count(log.records),
				"number",
			],
			...nodes.map(column),
		],
	});
}

/** @param {Api.Topic} topic @param {Labels} label */
const partitions = (topic, label) =>
	table({
		label: "Partitions",
		rows: topic.partitions,
		keyOf: (it) => it.partition,
		columns: [
			["Partition", (it) => it.partition],
			["Leader", (it) => (it.leader === null ? badge("bad", "none") : plain(label(it.leader)))],
			["In sync", (it) => commas(it.isr.map((id) => plain(label(id))))],
			["Note", (it) => it.note && sentence(it.note), "prose"],
			["Start", (it) => it.start ?? "–", "number"],
			["End", (it) => it.end ?? "–", "number"],
			["Size", (it) => size(it.bytes), "number"],
		],
	});
