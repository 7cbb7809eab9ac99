// The retained messages: as a tree of names, or as a list of those that match a filter.

import { listRetained } from "../../api/calls/mqtt.js";
import { useQuery } from "../../api/query.js";
import { useStore } from "../../api/store.js";
import { REFRESH_MS } from "../../app/context.js";
import { href, replaceQuery, route } from "../../app/router.js";
import { visible } from "../../text/escapes.js";
import { counted, size } from "../../text/units.js";
import { Button } from "../../ui/button.js";
import { age, box, empty, link, plain, plainName } from "../../ui/elements.js";
import { Filter } from "../../ui/fields.js";
import { loaded } from "../../ui/page.js";
import { PAGE_ROWS, Pager, table } from "../../ui/table.js";
import { useState } from "../../vendor/hooks.js";
import { Fragment, h } from "../../vendor/preact.js";
import { RetainedDrawer, askToDelete, deleteButton, unavailableNotice } from "./message.js";
import { Level, levelCall } from "./tree.js";

const listCall = () => listRetained(route.value.query.q, { max: PAGE_ROWS, after: route.value.query.after });

export const retainedCall = () => (route.value.query.q ? listCall() : levelCall(""));

export function Retained() {
	const { q = "" } = useStore(route).query;
	const [opened, onOpen] = useState(/** @type {string | null} */ (null));
	const nothing = empty(
		"send",
		"No retained messages",
		"The last message of each name with the retain flag appears here.",
	);
	return h(
		Fragment,
		null,
		box(
			"toolbar",
			h(Filter, { label: "MQTT filter", value: q, onValue: (value) => replaceQuery({ q: value, after: null }) }),
			q && box("buttons end", h(Button, { onClick: () => askToDelete(q) }, "Delete matching")),
		),
		q ? h(Matches, { onOpen }) : h(Level, { prefix: "", onOpen, nothing }),
		opened !== null && h(RetainedDrawer, { name: opened, onClose: () => onOpen(null) }),
	);
}

/** @param {{onOpen: (name: string) => void}} props */
function Matches({ onOpen }) {
	const { after } = useStore(route).query;
	const query = useQuery(listCall(), REFRESH_MS);
	return loaded(query, ({ messages, next, unavailable }) => [
		unavailableNotice(unavailable),
		table({
			label: "Retained messages",
			rows: messages,
			empty: empty("search", "No retained message matches", "Use an MQTT filter, such as plant/+/temp or plant/#."),
			keyOf: (it) => it.name,
			columns: [
				[
					"Name",
					(it) => h("button", { class: "link", onClick: () => onOpen(it.name) }, plainName(it.name)),
					"wide name",
				],
				["Topic", (it) => link(href(["topics", it.topic]), plain(it.topic)), "key minor"],
				["Size", (it) => size(it.bytes), "number minor"],
				["Age", (it) => age(it.timestamp), "number"],
				["Actions", (it) => deleteButton(it.name, `Delete: ${visible(it.name)}`), "actions"],
			],
		}),
		(next || after) &&
			h(Pager, {
				summary: `${counted(messages.length, "message")} on this page`,
				name: "after",
				next: next && !query.isStale ? { after: next } : undefined,
			}),
	]);
}
