// The retained names as a tree. A level is loaded when it is opened, a page at a time.

import { listLevel } from "../../api/calls/mqtt.js";
import { useQuery } from "../../api/query.js";
import { REFRESH_MS } from "../../app/context.js";
import { visible } from "../../text/escapes.js";
import { size } from "../../text/units.js";
import { Button } from "../../ui/button.js";
import { age, box, icon, muted, plainName, span } from "../../ui/elements.js";
import { loaded } from "../../ui/page.js";
import { useState } from "../../vendor/hooks.js";
import { Fragment, h } from "../../vendor/preact.js";
import { deleteButton, unavailableNotice } from "./message.js";

const LEVEL_ROWS = 100;

/** @typedef {{prefix: string, after?: string, onOpen: (name: string) => void, nothing?: Child}} Props */

/** @param {string} prefix @param {string} [after] */
export const levelCall = (prefix, after) => listLevel({ prefix, after, max: LEVEL_ROWS });

/** Shows one page of a level, and on request the pages after it. @param {Props} props */
export function Level({ prefix, after, onOpen, nothing }) {
	const [hasMore, showMore] = useState(false);
	const query = useQuery(levelCall(prefix, after), REFRESH_MS);
	return loaded(query, ({ branches, messages, next, unavailable }) => {
		const rows = [
			...branches.map((it) => h(Branch, { key: it, prefix: it, label: it.slice(prefix.length), onOpen })),
			...messages.map((it) => leaf(it, it.name.slice(prefix.length), onOpen)),
		];
		const more = box("buttons", h(Button, { kind: "quiet", onClick: () => showMore(true) }, "Show more"));
		return h(
			Fragment,
			null,
			unavailableNotice(unavailable),
			rows.length > 0 ? h("ul", { class: "tree" }, rows) : !next && unavailable.length === 0 && nothing,
			next && (hasMore ? h(Level, { prefix, after: next, onOpen }) : more),
		);
	});
}

/** @param {Props & {label: string}} props */
function Branch({ prefix, label, onOpen }) {
	const [isOpen, setOpen] = useState(false);
	const toggle = { class: "branch", "aria-expanded": isOpen, onClick: () => setOpen(!isOpen) };
	return h(
		"li",
		null,
		box(
			"row",
			h("button", toggle, icon("chevron"), plainName(label)),
			// `plant/#` would also match the name `plant`.
			deleteButton(`${prefix}+/#`, `Delete all below ${visible(prefix)}`),
		),
		isOpen && box("below", h(Level, { prefix, onOpen })),
	);
}

/** @param {Api.MqttRetainedMessage} message @param {string} label @param {Props["onOpen"]} onOpen */
const leaf = ({ name, bytes, timestamp }, label, onOpen) =>
	h(
		"li",
		{ key: `message ${name}` },
		box(
			"row",
			h("button", { class: "link", onClick: () => onOpen(name) }, label ? plainName(label) : "(empty level)"),
			span("minor", muted(size(bytes), " · ", age(timestamp, " ago"))),
			deleteButton(name, `Delete: ${visible(name)}`),
		),
	);
