// The names and states of nodes, and of the links between them.

import { useShared } from "../app/context.js";

/** Returns the name of a node for a sentence that already says "node". @param {{id: number, name?: string}} node */
export const nameOf = (node) => node.name ?? String(node.id);

/** @param {{id: number, name?: string}} node */
export const labelOf = (node) => node.name ?? `node ${node.id}`;

/**
 * Returns a function from id to label. `names` serves users who may not list the nodes.
 * @param {Record<string, string>} [names] @returns {(id: number) => string}
 */
export function useLabels(names) {
	const known = new Map(useShared().status?.nodes.map((node) => [node.id, node.name]));
	return (id) => labelOf({ id, name: known.get(id) ?? names?.[id] });
}

/** A node cannot tell a crash from a network partition, hence "unreachable". @param {Api.Node} node @returns {[Tone, string]} */
export function stateOf(node) {
	if (node.liveness === "down") return ["bad", "unreachable"];
	if (node.liveness === "away") return ["info", "away"];
	if (node.health === "stopped") return ["bad", "storage stopped"];
	if (node.health === "disk_full") return ["bad", "disk full"];
	if (node.health === "disk_slow") return ["bad", "disk slow"];
	if (node.liveness === "suspect") return ["warn", "not responding"];
	if (node.fenced) return ["warn", "fenced"];
	return node.state === "draining" ? ["info", "draining"] : ["good", "up"];
}

/** @typedef {{from: number, to: number, state: "up" | "relayed" | "cut", roundTripUs?: number}} Link */

/** Joins both ends' views of each link, keeping the worse one. @param {Api.Stats | undefined} stats */
export function linksOf(stats) {
	/** @type {Map<string, Link>} */
	const links = new Map();
	for (const { id, links: views } of stats?.nodes ?? []) {
		for (const { node, liveness, relayed, round_trip_us: roundTripUs } of views) {
			const [from, to] = id < node ? [id, node] : [node, id];
			const state = liveness === "down" ? "cut" : relayed ? "relayed" : "up";
			const key = `${from} ${to}`;
			if (state !== "up" || !links.has(key)) links.set(key, { from, to, state, roundTripUs });
		}
	}
	return links;
}

/** @param {number | undefined} us */
export const roundTrip = (us) => (us === undefined ? "–" : `${(us / 1000).toFixed(us < 10_000 ? 1 : 0)} ms`);
