// Edits a key, a message or a header value as text, as hexadecimal or as a file.

import { size } from "../../text/units.js";
import { box, muted, plain } from "../../ui/elements.js";
import { Input, Select } from "../../ui/fields.js";
import { toast } from "../../ui/toasts.js";
import { h } from "../../vendor/preact.js";
import { converted, fileValue } from "./draft.js";

/** Far above any limit of a topic, and below what exhausts a tab's memory as base64. */
const FILE_BYTES_MAX = 128 * 2 ** 20;

/**
 * @typedef {import("./draft.js").Value} Value
 * @param {{label: string, value: Value, onValue: (value: Value) => void, nullLabel: string, rows?: number, hint?: string}} props
 */
export function ValueInput({ label, value, onValue, nullLabel, rows, hint }) {
	const { format, text, file } = value;
	const options = { text: "Text", hex: "Hex", ...(rows && { file: "File" }), null: nullLabel };
	/** Deleting the last character of a key means "no key". The empty key remains available as a format. @param {string} typed */
	function type(typed) {
		const isUnset = format === "text" && !typed && label === "Key";
		onValue({ ...value, text: typed, format: isUnset ? "null" : format === "null" ? "text" : format });
	}
	/** @param {Event} event */
	async function onChange(event) {
		const chosen = /** @type {HTMLInputElement} */ (event.target).files?.[0];
		if (!chosen) return;
		if (chosen.size > FILE_BYTES_MAX) return toast("bad", `The file is larger than ${size(FILE_BYTES_MAX)}`);
		onValue(fileValue(chosen.name, new Uint8Array(await chosen.arrayBuffer())));
	}
	const editor =
		format === "file"
			? box(
					"field",
					h("label", null, "File", h("input", { type: "file", onChange })),
					file && muted(plain(file.name), `, ${size(file.size)}`),
				)
			: h(Input, { label, rows, hint, value: format === "null" ? "" : text, onValue: type });
	const onFormat = (/** @type {string} */ wanted) => onValue(converted(value, wanted, Boolean(rows)));
	return box(
		"value",
		editor,
		h(Select, { label: `${label} format`, isBare: true, options, value: format, onValue: onFormat }),
	);
}
