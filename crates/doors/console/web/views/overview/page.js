// The overview: problems, rates and disks.

import { getHistory, getStats, getStatus } from "../../api/calls/cluster.js";
import { listGroups } from "../../api/calls/groups.js";
import { suggestTopics } from "../../api/calls/topics.js";
import { useQuery } from "../../api/query.js";
import { REFRESH_MS, denial, useShared } from "../../app/context.js";
import { href } from "../../app/router.js";
import { Cube } from "../../cube/cube.js";
import { labelOf } from "../../cube/nodes.js";
import { count, counted, rounded, size } from "../../text/units.js";
import { Chart, HISTORY_REFRESH_MS, withHistory } from "../../ui/chart.js";
import { box, card, definitions, link, muted, notice, sentence } from "../../ui/elements.js";
import { Loading, Page } from "../../ui/page.js";
import { useRef } from "../../vendor/hooks.js";
import { h } from "../../vendor/preact.js";
import { groupTable } from "../groups/list.js";
import { FirstMessage } from "./first-message.js";
import { problemsOf } from "./problems.js";
import { trafficCards, useKeptHistory } from "./traffic.js";

const DISKS_MAX = 4;

/** @typedef {import("../../app/context.js").Sample} Sample */

export function OverviewPage() {
	const shared = useShared();
	const { identity, status } = shared;
	const isRestricted = Boolean(denial(identity, "describe", "the cluster"));
	const laggards = listGroups({ sort: "lag", max: 5 });
	const groups = useQuery(laggards, 2 * REFRESH_MS).data?.groups ?? [];
	const failing = listGroups({ failed: true, max: 5 });
	const queues = useQuery(failing, 5 * REFRESH_MS).data?.groups ?? [];
	const history = useKeptHistory(useQuery(isRestricted ? null : getHistory(), HISTORY_REFRESH_MS).data);
	// The first message creates a topic, and must not make its own form disappear.
	const wasEmpty = useRef(false);
	wasEmpty.current ||= status?.topics === 0 && identity.can_create_topics === true;

	const problems = problemsOf(shared, groups, queues).map(({ tone, text, advice, link: target }) =>
		notice(tone, sentence(text), advice && sentence(advice), " ", target && link(...target)),
	);
	return h(
		Page,
		{
			title: "Overview",
			calls: isRestricted ? [laggards, failing] : [getStatus(), getStats(), getHistory(), laggards, failing],
		},
		h(
			"section",
			{ class: "stack tight", "aria-label": "Problems" },
			problems.length ? problems : status && allClear(status),
		),
		wasEmpty.current && h(FirstMessage, null),
		isRestricted ? h(OwnTopics, null) : status ? figures(status, shared.stats) : h(Loading, null),
		groups.length > 0 &&
			card(
				{ title: "Groups with the largest lag", aside: link(href(["groups"], { sort: "lag" }), "All groups") },
				groupTable(groups),
			),
		!isRestricted && status && traffic(status, withHistory(shared.samples, history.map(sampleOf))),
	);
}

/** @param {Api.Status} status */
function allClear({ nodes }) {
	const away = nodes.filter((node) => node.liveness === "away").length;
	const up =
		away > 0
			? `All hubs are up, ${counted(away, "edge node")} ${away === 1 ? "is" : "are"} away`
			: `All ${nodes.length} nodes are up`;
	return notice(
		"good",
		"No problems found.",
		nodes.length === 1 ? "The node is up." : `${up}, and no partition is under-replicated.`,
	);
}

/** @param {Api.History["samples"][number]} sample @returns {Sample} */
const sampleOf = ({ time, rates, disks = [] }) => ({
	time,
	rates: rates ?? {},
	disks: new Map(disks.map((it) => [it.node, it.used_percent])),
});

/** @param {Api.Status} status @param {Api.Stats | undefined} stats */
function figures(status, stats) {
	const up = status.nodes.filter((node) => node.liveness !== "down" && node.liveness !== "away").length;
	return definitions("figures", [
		["Nodes up", link(href(["cluster"]), `${up} of ${status.nodes.length}`)],
		["Topics", link(href(["topics"]), count(status.topics))],
		["Partitions", count(status.partitions)],
		["Connections", count(stats?.nodes.reduce((sum, node) => sum + (node.connections ?? 0), 0))],
	]);
}

/** @param {Api.Status} status @param {Sample[]} samples */
function traffic(status, samples) {
	const times = samples.map((sample) => sample.time);
	/** @param {Api.Node} node */
	const fill = (node) => Math.round(samples.at(-1)?.disks.get(node.id) ?? 0);
	const fullest = status.nodes.toSorted((a, b) => fill(b) - fill(a)).slice(0, DISKS_MAX);
	const disks = fullest.map((node) => ({
		label: labelOf(node),
		values: samples.map((it) => it.disks.get(node.id) ?? null),
	}));
	const freeBytes = status.nodes.flatMap((node) => node.disk?.free_bytes ?? []);
	return box(
		"columns",
		trafficCards(samples),
		card({ title: "Cluster", aside: link(href(["cluster"]), "Details") }, h(Cube, { isDetailed: false })),
		card(
			{
				title: status.nodes.length > DISKS_MAX ? "Fullest disks" : "Disk usage",
				aside: freeBytes.length > 0 && muted(`at least ${size(Math.min(...freeBytes))} free`),
			},
			h(Chart, { times, series: disks, format: (percent) => `${rounded(percent)}%`, top: 100 }),
		),
	);
}

function OwnTopics() {
	const total = useQuery(suggestTopics("")).data?.total;
	return notice(
		"info",
		"You may not see the state of the cluster.",
		'That needs the right "describe" on the cluster. ',
		total !== undefined && link(href(["topics"]), `You have access to ${counted(total, "topic")}.`),
	);
}
