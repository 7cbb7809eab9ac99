// Draws the cluster as its hypercube, or as a grid of sites if it has more than four dimensions.

import { useShared } from "../app/context.js";
import { href } from "../app/router.js";
import { box, icon, plain, span } from "../ui/elements.js";
import { h } from "../vendor/preact.js";
import { layOut } from "./layout.js";
import { labelOf, linksOf, roundTrip, stateOf } from "./nodes.js";

/** A site in the grid is all ids that differ only in this many last bits. */
const SITE_BITS = 3;
/** Up to this many nodes, there is room to draw every link. */
const FULL_MESH_NODES_MAX = 4;

/**
 * @typedef {import("./layout.js").Corner} Corner
 * @typedef {{tone: Tone, note: string}} Mark
 * @typedef {object} Props
 * @property {Map<number, Mark>} [marks] The nodes to light up. The others are dimmed.
 * @property {boolean} [isDetailed] Adds round-trip times and a legend.
 * @property {number} [selected]
 * @property {(id: number) => string} [hrefOf]
 */

/** Shows nothing to a user who may not list the nodes. @param {Props} props */
export function Cube(props) {
	const { status, stats } = useShared();
	if (!status) return null;
	const layout = layOut(status.nodes.map((node) => node.id));
	if (!layout) return sites(status.nodes, props);

	const nodes = new Map(status.nodes.map((node) => [node.id, node]));
	const links = linksOf(stats);
	const edges = [...layout.edges, ...diagonals(layout, status.nodes, links)].map(([from, to]) => {
		const link = links.get(`${from.id} ${to.id}`);
		const isLit = link?.state === "up" && props.marks?.has(from.id) && props.marks.has(to.id);
		const state = nodes.has(from.id) && nodes.has(to.id) ? (isLit ? "lit" : (link?.state ?? "unknown")) : "free";
		return { from, to, state, text: link?.state === "up" ? roundTrip(link.roundTripUs) : link?.state };
	});
	const lines = edges.map(({ from, to, state }) =>
		h("line", { class: state, x1: `${from.x}%`, y1: `${from.y}%`, x2: `${to.x}%`, y2: `${to.y}%` }),
	);
	const texts = edges.map(({ from, to, state, text }) => {
		// Off the middle, where edges cross.
		const style = place({ x: 0.38 * from.x + 0.62 * to.x, y: 0.38 * from.y + 0.62 * to.y });
		return text && text !== "–" && h("span", { class: `edge-text ${state}`, style }, text);
	});
	const points = layout.corners.map((corner) => {
		const node = nodes.get(corner.id);
		const attributes = { key: corner.id, style: place(corner) };
		return node
			? h("li", attributes, tile(node, props))
			: h("li", { ...attributes, class: "free", "aria-hidden": true });
	});
	return box(
		"cube-frame",
		box(
			`cube corners-${layout.corners.length}`,
			h("svg", { "aria-hidden": true }, lines),
			props.isDetailed && h("div", { "aria-hidden": true }, texts),
			h("ul", { "aria-label": "Hypercube" }, points),
		),
		props.isDetailed && legend(),
	);
}

/**
 * Nodes also talk across diagonals. Returns those to draw: all in a small cluster, and otherwise those that need a relay
 * or belong to a node without a neighbour.
 * @param {NonNullable<ReturnType<typeof layOut>>} layout @param {Api.Node[]} nodes @param {ReturnType<typeof linksOf>} links
 * @returns {[Corner, Corner][]}
 */
function diagonals({ corners, edges }, nodes, links) {
	const ids = new Set(nodes.map((node) => node.id));
	const joined = new Set(edges.filter((ends) => ends.every(({ id }) => ids.has(id))).flatMap(([a, b]) => [a.id, b.id]));
	return [...links.values()].flatMap((link) => {
		const [from, to] = [link.from, link.to].map((id) => corners.find((corner) => corner.id === id));
		if (!from || !to || edges.some(([a, b]) => a.id === from.id && b.id === to.id)) return [];
		const isNeeded = link.state === "relayed" || !joined.has(from.id) || !joined.has(to.id);
		return isNeeded || ids.size <= FULL_MESH_NODES_MAX ? [[from, to]] : [];
	});
}

/** @param {{x: number, y: number}} point */
const place = ({ x, y }) => ({ left: `${x}%`, top: `${y}%` });

/** @param {Api.Node} node @param {Props} props */
function tile(node, { marks, selected, hrefOf = (id) => href(["cluster"], { node: id }) }) {
	const [tone, state] = stateOf(node);
	const mark = marks?.get(node.id);
	const light = mark ? `lit ${mark.tone}` : `${tone} ${marks ? "dim" : ""}`;
	const note = mark?.note ?? (tone === "good" ? node.corner : state);
	return h(
		"a",
		{
			class: `node ${light} ${node.role}`,
			href: hrefOf(node.id),
			"aria-current": node.id === selected ? "true" : undefined,
		},
		span("disc", icon(node.liveness === "down" ? "close" : "disk"), node.controller && span("crown", icon("star"))),
		span("name", plain(labelOf(node))),
		span("note", note),
		node.role === "voter" && span("unseen", node.controller ? "controller" : "voter"),
	);
}

/** @param {Api.Node[]} nodes @param {Props} props */
function sites(nodes, props) {
	const bySite = Map.groupBy(nodes, (node) => node.corner.slice(0, -SITE_BITS) + "x".repeat(SITE_BITS));
	const rows = Array.from(bySite, ([site, members]) =>
		box(
			"site",
			h("code", null, site),
			h(
				"ul",
				{ "aria-label": `Site ${site}` },
				members.map((node) => h("li", { key: node.id }, tile(node, props))),
			),
		),
	);
	return box("sites", rows);
}

const legend = () =>
	h(
		"ul",
		{ class: "legend" },
		h("li", null, span("sample voter"), "voter"),
		h("li", null, span("crown", icon("star")), "controller"),
		h("li", null, span("sample free"), "free id"),
		["up", "relayed", "cut"].map((state) => h("li", null, span(`wire ${state}`), state === "up" ? "link" : state)),
	);
