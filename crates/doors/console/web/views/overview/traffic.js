// The charts of published and delivered messages, for the cluster or one topic.

import { useShared } from "../../app/context.js";
import { nameOf } from "../../cube/nodes.js";
import { mergeHistory } from "../../text/charts.js";
import { clockTime } from "../../text/time.js";
import { listed, rounded, size } from "../../text/units.js";
import { Chart } from "../../ui/chart.js";
import { card, plain } from "../../ui/elements.js";
import { useMemo, useRef } from "../../vendor/hooks.js";
import { h } from "../../vendor/preact.js";

/** The nodes of a new cluster start within this time of each other. */
const START_SPREAD_MS = 30_000;

/** Returns all samples that the page has received. @param {Api.History | undefined} history */
export function useKeptHistory(history) {
	const kept = useRef(/** @type {Api.History["samples"]} */ ([]));
	return useMemo(() => (kept.current = mergeHistory(kept.current, history?.samples ?? [])), [history]);
}

/** @param {{time: number, rates?: import("../../app/context.js").Sample["rates"]}[]} samples */
export function trafficCards(samples) {
	const times = samples.map((sample) => sample.time);
	/** @param {string} label @param {import("../../app/context.js").Counter} counter */
	const rate = (label, counter) => ({ label, values: samples.map(({ rates }) => rates?.[counter] ?? null) });
	const messages = [rate("Published", "records_published"), rate("Delivered", "records_delivered")];
	const bytes = [rate("Published", "bytes_published"), rate("Delivered", "bytes_delivered")];
	const caption = h(MissingNodes, { since: times[0] });
	return [
		card({ title: "Messages per second" }, h(Chart, { times, series: messages, format: rounded }), caption),
		card(
			{ title: "Bytes per second" },
			h(Chart, { times, series: bytes, format: size, top: 1024, isBinary: true }),
			caption,
		),
	];
}

/** Names the nodes that have lost their share of a chart's past. @param {{since: number | undefined}} props */
function MissingNodes({ since }) {
	const { status, stats } = useShared();
	if (!status || !stats || since === undefined) return null;
	const uptimes = new Map(stats.nodes.map((node) => [node.id, node.uptime_ms]));
	const missing = status.nodes.flatMap((node) => {
		if (node.edge) return [];
		const uptime = uptimes.get(node.id);
		if (uptime === undefined) return `${nameOf(node)} (unreachable)`;
		const start = stats.time - uptime;
		return start > since + START_SPREAD_MS ? `${nameOf(node)} (started at ${clockTime(start)})` : [];
	});
	const text = `The past may read too low: it can lack the traffic of ${listed(missing)}.`;
	return missing.length > 0 && h("p", { class: "caption" }, plain(text));
}
