// The charts of a group's lag, and of the rates at which a queue's messages finish.

import { getHistory } from "../../api/calls/cluster.js";
import { useQuery } from "../../api/query.js";
import { now } from "../../api/session.js";
import { rounded } from "../../text/units.js";
import { Chart, HISTORY_REFRESH_MS, useSamples, withHistory } from "../../ui/chart.js";
import { useMemo } from "../../vendor/hooks.js";
import { h } from "../../vendor/preact.js";

/** A rate spans at least this time, so that the page's frequent samples are about as smooth as the node's. */
const RATE_WINDOW_MS = 10_000;

/** @typedef {{time: number, lag?: number | null, acked?: number, failed?: number}} Progress */

/** Returns the samples of the last 15 minutes. @param {Api.Group | undefined} group @returns {Progress[]} */
export function useProgress(group) {
	const history = useQuery(group ? getHistory({ group: group.name }) : null, HISTORY_REFRESH_MS).data?.samples ?? [];
	return withHistory(useSamples(useMemo(() => group && progressOf(group), [group])), history);
}

/** @param {Progress[]} samples @param {string} label */
export function lagChart(samples, label) {
	const series = [{ label, values: samples.map((it) => it.lag ?? null) }];
	return h(Chart, { times: samples.map((it) => it.time), series, format: rounded });
}

/** @param {Progress[]} samples */
export function outcomeChart(samples) {
	const series = [
		{ label: "Acknowledged", values: ratesOf(samples, "acked") },
		{ label: "Failed", values: ratesOf(samples, "failed") },
	];
	return h(Chart, { times: samples.map((it) => it.time), series, format: rounded, top: 1 });
}

/** @param {Api.Group} group @returns {Progress} */
const progressOf = ({ lag, queue }) =>
	queue
		? { time: now(), lag: queue.backlog, acked: queue.totals.acked, failed: queue.totals.failed }
		: { time: now(), lag };

/** A total that fell belongs to a queue that was created again. @param {Progress[]} samples @param {"acked" | "failed"} total */
const ratesOf = (samples, total) =>
	samples.map((sample) => {
		const before = samples.findLast(({ time }) => time <= sample.time - RATE_WINDOW_MS) ?? samples[0] ?? sample;
		const rate = (1000 * ((sample[total] ?? NaN) - (before[total] ?? NaN))) / (sample.time - before.time);
		return rate >= 0 && rate < Infinity ? rate : null;
	});
