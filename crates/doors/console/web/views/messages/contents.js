// The key, headers and body of a message.

import { looksBinary, toHex, utf8 } from "../../text/bytes.js";
import { size } from "../../text/units.js";
import { Button } from "../../ui/button.js";
import { Dialog } from "../../ui/dialog.js";
import { badge, box, definitions, lines, muted, notice, plain } from "../../ui/elements.js";
import { useState } from "../../vendor/hooks.js";
import { Fragment, h } from "../../vendor/preact.js";
import { Body } from "./body.js";
import { headerPairs } from "./draft.js";
import { abridged, preview } from "./table.js";

export const SHOWN_BYTES_MAX = 2 ** 20;

/** @typedef {Parameters<typeof definitions>[1]} Facts */

/** @param {Facts} facts @param {Api.Content} record @param {Child} [remark] Stands before the body. */
export function contents(facts, record, remark) {
	const headers = headerPairs(record.headers);
	const key = record.key === null ? muted("none") : value("key", record.key, record.key_encoding);
	return h(
		Fragment,
		null,
		definitions("facts", [...facts, ["Key", key]]),
		headers.length > 0 && [
			h("h3", null, "Headers"),
			definitions(
				"facts mono",
				headers.map(({ name, data, encoding }) => [plain(name), value("header", data, encoding)]),
			),
		],
		remark,
		h(Body, { record }),
	);
}

/** @param {"key" | "header"} part @param {string | null} data @param {string} [encoding] */
const value = (part, data, encoding) =>
	data && encoding !== "base64" ? h(TextValue, { part, text: data }) : h("code", null, preview(data, encoding));

/** Shows a value that is valid UTF-8 as text or as hexadecimal, because it may be either. @param {{part: "key" | "header", text: string}} props */
function TextValue({ part, text }) {
	const [isHex, setHex] = useState(looksBinary(text));
	const other = isHex ? "text" : "hex";
	return h(
		Fragment,
		null,
		h(
			"code",
			null,
			isHex ? [badge("plain", "hex"), " ", toHex(utf8(text))] : part === "key" ? plain(text) : lines(text),
		),
		" ",
		h(Button, { kind: "quiet", label: `Show ${part} as ${other}`, onClick: () => setHex(!isHex) }, `as ${other}`),
	);
}

/**
 * Shows a message that a list has loaded.
 * @param {{title: string, facts: Facts, record?: Api.Content, remark?: Child, onClose: () => void}} props
 */
export function ContentsDrawer({ title, facts, record, remark, onClose }) {
	const shown = record && abridged(record, SHOWN_BYTES_MAX);
	const cutRemark =
		shown?.message !== record?.message && notice("info", `This shows about the first ${size(SHOWN_BYTES_MAX)}.`);
	return h(
		Dialog,
		{ title, isDrawer: true, onClose },
		box(
			"stack",
			shown
				? contents(facts, shown, remark || cutRemark)
				: [definitions("facts", facts), notice("info", "The message was deleted, or cannot be read now.")],
		),
	);
}
