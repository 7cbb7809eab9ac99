// The names of retained messages, with their size and age.

import { listRetained } from "../../api/calls/mqtt.js";
import { useQuery } from "../../api/query.js";
import { useStore } from "../../api/store.js";
import { REFRESH_MS } from "../../app/context.js";
import { href, replaceQuery, route } from "../../app/router.js";
import { counted, listed, size } from "../../text/units.js";
import { age, box, empty, link, notice, plain } from "../../ui/elements.js";
import { Filter } from "../../ui/fields.js";
import { loaded } from "../../ui/page.js";
import { PAGE_ROWS, Pager, table } from "../../ui/table.js";
import { Fragment, h } from "../../vendor/preact.js";

export const retainedCall = () =>
	listRetained(route.value.query.q || undefined, { max: PAGE_ROWS, after: route.value.query.after });

export function Retained() {
	const { q = "", after } = useStore(route).query;
	const query = useQuery(retainedCall(), REFRESH_MS);
	const none =
		q || after
			? empty("search", "No retained message matches", "Use an MQTT filter, such as plant/+/temp or plant/#.")
			: empty("send", "No retained messages", "The last message of each name with the retain flag appears here.");
	return h(
		Fragment,
		null,
		box(
			"toolbar",
			h(Filter, { label: "MQTT filter", value: q, onValue: (value) => replaceQuery({ q: value, after: null }) }),
		),
		loaded(query, ({ messages, next, unavailable }) => [
			unavailable.length > 0 &&
				notice(
					"warn",
					"Some messages are missing from this list.",
					`The node could not read ${listed(unavailable)} in time.`,
				),
			table({
				label: "Retained messages",
				rows: messages,
				empty: none,
				keyOf: (it) => it.name,
				columns: [
					["Name", (it) => plain(it.name), "wide name"],
					["Topic", (it) => link(href(["topics", it.topic]), plain(it.topic)), "key minor"],
					["Size", (it) => size(it.bytes), "number"],
					["Age", (it) => age(it.timestamp), "number"],
				],
			}),
			(next || after) &&
				h(Pager, {
					summary: `${counted(messages.length, "message")} on this page`,
					name: "after",
					next: next && !query.isStale ? { after: next } : undefined,
				}),
		]),
	);
}
