// One node: its facts, its links, and what an operator can do with it.

import { changeNode } from "../../api/calls/cluster.js";
import { denial, useShared } from "../../app/context.js";
import { hrefOn } from "../../app/router.js";
import { labelOf, nameOf, roundTrip, stateOf, useLabels } from "../../cube/nodes.js";
import { count, duration } from "../../text/units.js";
import { Button } from "../../ui/button.js";
import { openDialog } from "../../ui/dialog.js";
import { age, badge, box, card, definitions, link, plain } from "../../ui/elements.js";
import { Checkbox } from "../../ui/fields.js";
import { form } from "../../ui/form.js";
import { table } from "../../ui/table.js";
import { useState } from "../../vendor/hooks.js";
import { h } from "../../vendor/preact.js";
import { Confine } from "./confinements.js";

const ACTIONS = {
	drain: {
		label: "Drain",
		text: "The node's replicas move to other nodes, and it gets no new ones. Clients can keep using it.",
	},
	activate: { label: "Activate", text: "The node can hold replicas again." },
	replace: {
		label: "Replace",
		text: "This declares the node's data directory lost. Then start the node with its id and an empty directory, and it copies its data from the others.",
	},
	remove: {
		label: "Remove",
		text: "The node leaves the cluster for good, and its id is never used again. Drain it first.",
	},
};

/** @param {Api.Node} node */
export const roleOf = ({ controller, edge, role }) =>
	controller ? "controller" : edge ? "edge" : role === "none" ? "member" : role;

/** @param {{node: Api.Node}} props */
export function NodeCard({ node }) {
	const { identity, stats, status } = useShared();
	const label = useLabels();
	const figures = stats?.nodes.find(({ id }) => id === node.id);
	/** @type {(keyof typeof ACTIONS)[]} */
	const verbs = [
		node.state === "draining" ? "activate" : "drain",
		...(node.liveness === "down" || node.liveness === "away" ? /** @type {const} */ (["replace"]) : []),
		"remove",
	];
	const denied = denial(identity, "alter", "the cluster");
	const confinement = status?.confinements?.find((it) => it.node === node.id);
	const confine = () => openDialog(["Confine node ", plain(nameOf(node))], h(Confine, { id: node.id, confinement }));
	const buttons = verbs.map((verb) => {
		const onClick = () => openDialog([`${ACTIONS[verb].label} node `, plain(nameOf(node))], h(Change, { node, verb }));
		return h(Button, { key: verb, denied, onClick }, ACTIONS[verb].label);
	});
	return card(
		{ title: plain(labelOf(node)), aside: badge(...stateOf(node)) },
		box(
			"stack",
			definitions("facts", [
				["Id", [node.id, ", corner ", h("code", null, node.corner)]],
				["Role", roleOf(node)],
				["Console", link(hrefOn(node.http), plain(node.http))],
				!node.edge && ["Peer address", plain(node.peer)],
				node.rack !== undefined && ["Rack", plain(node.rack)],
				["Release", plain(node.version ?? "–")],
				figures && ["Running for", duration(figures.uptime_ms)],
				figures && ["Connections", count(figures.connections)],
				node.liveness === "down" && ["Down for", age(node.since)],
				node.liveness === "away" && node.edge?.last_seen !== undefined && ["Not seen for", age(node.edge.last_seen)],
				node.edge?.unsent_messages !== undefined && ["Unsent messages", count(node.edge.unsent_messages)],
			]),
			table({
				label: "Links",
				rows: figures?.links ?? [],
				pageRows: 8,
				keyOf: (it) => it.node,
				columns: [
					["Link to", (it) => plain(label(it.node)), "wide"],
					[
						"Round trip",
						(it) =>
							it.liveness === "down"
								? badge("bad", "cut")
								: it.relayed
									? badge("warn", "relayed")
									: roundTrip(it.round_trip_us),
						"number",
					],
				],
			}),
			box("buttons", node.edge && h(Button, { denied, onClick: confine }, "Confine"), buttons),
		),
	);
}

/** @param {{node: Api.Node, verb: keyof typeof ACTIONS}} props */
function Change({ node, verb }) {
	const [acceptsLoss, setAcceptsLoss] = useState(false);
	const { label, text } = ACTIONS[verb];
	const isDangerous = verb === "replace" || verb === "remove";
	return form(
		{
			verb: `${label} node`,
			call: () => changeNode(node.id, verb, acceptsLoss),
			done: "The cluster has accepted the change",
			isDangerous,
			typedName: isDangerous ? nameOf(node) : undefined,
		},
		h("p", null, text),
		isDangerous &&
			h(Checkbox, {
				label: "Accept the loss of messages that only this node has",
				value: acceptsLoss,
				onValue: setAcceptsLoss,
			}),
	);
}
