// A live line chart. Its legend gives the latest figures as text, or those under the pointer.
// uPlot is a global, because the library publishes no minified module.

import { useStore } from "../api/store.js";
import { theme } from "../app/theme.js";
import { HISTORY_MS, tickSteps } from "../text/charts.js";
import { clockTime } from "../text/time.js";
import { size } from "../text/units.js";
import { useEffect, useRef, useState } from "../vendor/hooks.js";
import { h } from "../vendor/preact.js";
import { box, span } from "./elements.js";

/** The interval of the nodes' samples of traffic. */
export const HISTORY_STEP_MS = 5000;
/** A view that takes its own samples needs the history again only for the time in which its tab was hidden. */
export const HISTORY_REFRESH_MS = 60_000;
const WINDOW_MIN_MS = 30_000;

/**
 * @typedef {object} Props
 * @property {number[]} times
 * @property {{label: string, values: (number | null)[]}[]} series
 * @property {(value: number) => string} format
 * @property {number} [top] The vertical axis reaches at least this value.
 * @property {boolean} [isBinary] The values are bytes, with ticks at powers of two.
 */

/** Collects the samples of the last 15 minutes. @template {{time: number}} T @param {T | undefined} sample */
export function useSamples(sample) {
	const samples = useRef(/** @type {T[]} */ ([]));
	if (sample && sample.time !== samples.current.at(-1)?.time) {
		const kept = samples.current.filter(({ time }) => time < sample.time && time > sample.time - HISTORY_MS);
		samples.current = [...kept, sample];
	}
	return samples.current;
}

/**
 * Fills the times without a sample of this page from the nodes' history.
 * @template {{time: number}} T @param {T[]} own @param {T[]} history
 */
export function withHistory(own, history) {
	const missed = history.filter(({ time }) => !own.some((it) => Math.abs(it.time - time) < HISTORY_STEP_MS / 2));
	const all = [...missed, ...own].sort((a, b) => a.time - b.time);
	return all.filter(({ time }) => time > (all.at(-1)?.time ?? 0) - HISTORY_MS);
}

/** @param {Props} props */
export function Chart(props) {
	const { times, series, format } = props;
	const root = useRef(/** @type {HTMLDivElement | null} */ (null));
	const plot = useRef(/** @type {import("uplot") | null} */ (null));
	const [pointed, setPointed] = useState(/** @type {number | null | undefined} */ (null));
	useEffect(() => {
		const element = root.current;
		if (!element) return;
		const created = new uPlot(optionsOf(props, element, setPointed), [[], ...series.map(() => [])], element);
		const observer = new ResizeObserver(() =>
			created.setSize({ width: element.clientWidth, height: element.clientHeight }),
		);
		observer.observe(element);
		plot.current = created;
		return () => {
			observer.disconnect();
			created.destroy();
		};
	}, [series.length]);
	useEffect(
		() => plot.current?.setData([times, ...series.map((it) => it.values)]),
		[times.at(-1), times.length, series.length, useStore(theme)],
	);
	const legend = series.map(({ label, values }, at) => {
		const value = values.at(pointed ?? -1);
		return h(
			"li",
			null,
			span(`swatch series-${at}`),
			h("bdi", null, label),
			h("strong", null, value == null ? "–" : format(value)),
		);
	});
	return box(
		"chart",
		h("ul", { class: "legend" }, legend),
		h("div", { class: "plot", ref: root, "aria-hidden": true }),
	);
}

/**
 * A canvas knows no style sheet, so each drawing reads its colours from the page.
 * @param {Props} props @param {HTMLElement} element @param {(index?: number | null) => void} onPoint
 * @returns {import("uplot").Options}
 */
function optionsOf({ series, format, top = 10, isBinary }, element, onPoint) {
	const style = getComputedStyle(element);
	/** @param {number} at */
	const colour = (at) => getComputedStyle(element.parentElement?.querySelector(`.series-${at}`) ?? element).color;
	const axis = { stroke: () => style.color, font: `11px ${style.fontFamily}`, ticks: { show: false } };
	return {
		width: element.clientWidth,
		height: element.clientHeight,
		ms: 1,
		legend: { show: false },
		padding: [8, 26, 0, 0],
		cursor: { y: false, drag: { x: false }, points: { show: false } },
		hooks: { setCursor: [(plot) => onPoint(plot.cursor.idx)] },
		scales: {
			x: {
				range: ({ data: [times] }) => [
					Math.min(times[0] ?? 0, (times[times.length - 1] ?? 0) - WINDOW_MIN_MS),
					times[times.length - 1] ?? 0,
				],
			},
			y: { range: (_plot, _min, max) => [0, max > top ? 1.1 * max : top] },
		},
		axes: [
			{
				...axis,
				size: 24,
				space: 90,
				grid: { show: false },
				values: ({ data }, ticks) => ticks.map((ms) => (data[0].length ? clockTime(ms) : "")),
			},
			{
				...axis,
				size: isBinary ? 68 : 48,
				space: 30,
				incrs: tickSteps(top, isBinary),
				grid: { stroke: () => style.outlineColor, width: 1 },
				values: (_, ticks) => ticks.map((tick) => (isBinary ? size(tick, 3) : format(tick))),
			},
		],
		series: [
			{},
			...series.map((_, at) => ({
				stroke: () => colour(at),
				fill: at === 0 ? () => colour(at).replace("rgb(", "rgba(").replace(")", ", 0.12)") : undefined,
				dash: at % 2 ? [6, 4] : undefined,
				width: 2,
				points: { show: false },
			})),
		],
	};
}
