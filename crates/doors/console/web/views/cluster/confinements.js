// The topics and users to which edge nodes are confined.

import { confineNode } from "../../api/calls/cluster.js";
import { useLabels } from "../../cube/nodes.js";
import { card, muted, plain } from "../../ui/elements.js";
import { Input, useFields } from "../../ui/fields.js";
import { form, required } from "../../ui/form.js";
import { table } from "../../ui/table.js";
import { h } from "../../vendor/preact.js";

/** @param {{status: Api.Status}} props */
export function Confinements({ status }) {
	const label = useLabels();
	if (!status.confinements?.length) return null;
	/** @param {number} node */
	const hasJoined = (node) => status.nodes.some(({ id }) => id === node);
	return card(
		{ title: "Confined edge nodes" },
		table({
			label: "Confinements",
			rows: status.confinements,
			keyOf: (it) => it.node,
			columns: [
				["Node", ({ node }) => [plain(label(node)), !hasJoined(node) && muted(" (awaited)")], "name"],
				["Topics", (it) => patterns(it.topics), "wide"],
				["Users", (it) => patterns(it.users), "wide"],
			],
		}),
	);
}

/** @param {{id: number, confinement?: Api.Confinement}} props */
export function Confine({ id, confinement }) {
	const [{ topics, users }, bind] = useFields({
		topics: confinement?.topics.join(", ") ?? "*",
		users: confinement?.users.join(", ") ?? "*",
	});
	return form(
		{
			verb: "Confine node",
			call: () => confineNode(id, split(required(topics, "the topics")), split(users)),
			done: "The cluster has accepted the change",
		},
		h("p", null, "Separate names with commas. A final * matches a prefix, and * alone lifts the limit."),
		h(Input, { label: "Topics", hint: "The node may read, write and create only these.", ...bind("topics") }),
		h(Input, { label: "Users", hint: "The node gets no credentials of other stored users.", ...bind("users") }),
	);
}

/** @param {string[]} list */
const patterns = (list) => (list.length ? plain(list.join(", ")) : muted("none"));

/** @param {string} text */
const split = (text) => text.split(",").flatMap((it) => it.trim() || []);
