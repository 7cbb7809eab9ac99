// Marks the nodes that store a topic, and says how far each one is.

import { rounded } from "../text/units.js";

/** Returns the number of records that a node is known to lack. @param {Api.Progress["nodes"][number]} node */
export const behind = (node) => node.logs.reduce((sum, log) => sum + (log.behind ?? 0), 0);

/** @param {Api.Progress} progress @returns {Map<number, import("./cube.js").Mark>} */
export function marksOf(progress) {
	/** @param {Api.Progress["nodes"][number]} node @returns {import("./cube.js").Mark} */
	function mark(node) {
		const lacking = behind(node);
		if (!node.reachable) return { tone: "bad", note: lacking ? `${rounded(lacking)} behind` : "unreachable" };
		if (lacking) return { tone: "warn", note: `${rounded(lacking)} behind` };
		if (node.role === "writer") return { tone: "info", note: "own log only" };
		if (progress.mode === "gossip") return { tone: "good", note: "up to date" };
		const led = progress.logs.filter((log) => log.writer === node.node).length;
		return { tone: "good", note: led ? `leads ${led} of ${progress.logs.length}` : "follower" };
	}
	return new Map(progress.nodes.map((node) => [node.node, mark(node)]));
}
