// The charts of published and delivered messages, for the cluster or one topic.

import { rounded, size } from "../../text/units.js";
import { Chart } from "../../ui/chart.js";
import { card } from "../../ui/elements.js";
import { h } from "../../vendor/preact.js";

/** @param {{time: number, rates?: import("../../app/context.js").Sample["rates"]}[]} samples */
export function trafficCards(samples) {
	const times = samples.map((sample) => sample.time);
	/** @param {string} label @param {import("../../app/context.js").Counter} counter */
	const rate = (label, counter) => ({ label, values: samples.map(({ rates }) => rates?.[counter] ?? null) });
	const messages = [rate("Published", "records_published"), rate("Delivered", "records_delivered")];
	const bytes = [rate("Published", "bytes_published"), rate("Delivered", "bytes_delivered")];
	return [
		card({ title: "Messages per second" }, h(Chart, { times, series: messages, format: rounded })),
		card({ title: "Bytes per second" }, h(Chart, { times, series: bytes, format: size, top: 1024, isBinary: true })),
	];
}
