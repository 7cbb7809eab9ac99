// The connections of clients to all nodes.

import { listConnections } from "../../api/calls/cluster.js";
import { useQuery } from "../../api/query.js";
import { REFRESH_MS } from "../../app/context.js";
import { labelOf } from "../../cube/nodes.js";
import { size } from "../../text/units.js";
import { age, card, muted, plain } from "../../ui/elements.js";
import { Filter } from "../../ui/fields.js";
import { loaded } from "../../ui/page.js";
import { useSortedRows } from "../../ui/sorting.js";
import { table } from "../../ui/table.js";
import { useState } from "../../vendor/hooks.js";
import { h } from "../../vendor/preact.js";

/** @typedef {Api.Connection & {nodeLabel: string}} Row */

/** @type {import("../../ui/sorting.js").Keys<Row>} */
const SORT_KEYS = {
	client: (it) => it.client,
	agent: (it) => it.agent,
	user: (it) => it.user,
	protocol: (it) => it.protocol,
	node: (it) => it.nodeLabel,
	age: (it) => -it.opened,
	received: (it) => it.bytes_received,
	sent: (it) => it.bytes_sent,
};

/** @type {import("../../ui/table.js").Column<Row>[]} */
const COLUMNS = [
	["Client", (it) => plain(it.client), "", "client"],
	["Program", (it) => plain(it.agent ?? "–"), "wide clipped", "agent"],
	["User", (it) => plain(it.user ?? "–"), "key minor", "user"],
	["Protocol", (it) => [plain(it.protocol ?? "–"), it.tls && muted(" TLS")], "minor", "protocol"],
	["Node", (it) => plain(it.nodeLabel), "minor", "node"],
	["Age", (it) => age(it.opened), "number minor", "age"],
	["Received", (it) => size(it.bytes_received), "number minor", "received"],
	["Sent", (it) => size(it.bytes_sent), "number minor", "sent"],
];

/** @param {{nodes: Api.Node[]}} props */
export function Connections({ nodes }) {
	const query = useQuery(listConnections(), 2 * REFRESH_MS);
	const [filter, setFilter] = useState("");
	const labels = new Map(nodes.map((node) => [node.id, labelOf(node)]));
	const all = (query.data?.connections ?? []).map((it) => ({ ...it, nodeLabel: labels.get(it.node) ?? `${it.node}` }));
	const wanted = filter.trim().toLowerCase();
	const matching = all.filter((it) =>
		[it.client, it.agent, it.user, it.protocol, it.nodeLabel].some((text) => text?.toLowerCase().includes(wanted)),
	);
	const { rows, sorting } = useSortedRows(matching, SORT_KEYS);
	if (query.error?.status === 403 || query.error?.status === 404) return null;
	return card(
		{ title: "Connections", aside: h(Filter, { label: "Filter connections", value: filter, onValue: setFilter }) },
		loaded(query, () =>
			table({
				label: "Connections",
				rows,
				sorting,
				columns: COLUMNS,
				pageRows: 20,
				empty: muted("No connection matches."),
				keyOf: (it) => `${it.node} ${it.client} ${it.protocol}`,
			}),
		),
	);
}
