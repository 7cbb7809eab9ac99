// The key, headers and body of a message.

import { size } from "../../text/units.js";
import { Dialog } from "../../ui/dialog.js";
import { box, definitions, muted, notice, plain } from "../../ui/elements.js";
import { Fragment, h } from "../../vendor/preact.js";
import { Body } from "./body.js";
import { headerPairs } from "./draft.js";
import { abridged, preview } from "./table.js";

export const SHOWN_BYTES_MAX = 2 ** 20;

/** @typedef {Parameters<typeof definitions>[1]} Facts */

/** @param {Facts} facts @param {Api.Content} record @param {Child} [remark] Stands before the body. */
export function contents(facts, record, remark) {
	const headers = headerPairs(record.headers);
	const key = record.key === null ? muted("none") : h("code", null, preview(record.key, record.key_encoding));
	return h(
		Fragment,
		null,
		definitions("facts", [...facts, ["Key", key]]),
		headers.length > 0 && [
			h("h3", null, "Headers"),
			definitions(
				"facts mono",
				headers.map(({ name, data, encoding }) => [plain(name), preview(data, encoding)]),
			),
		],
		remark,
		h(Body, { record }),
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
