// Shows the body of a message as indented JSON, as text or as hexadecimal.

import { bytesOf, hexDump, toHex } from "../../text/bytes.js";
import { visibleLines } from "../../text/escapes.js";
import { indentJson } from "../../text/json.js";
import { size } from "../../text/units.js";
import { CopyButton } from "../../ui/button.js";
import { box, muted, notice, span } from "../../ui/elements.js";
import { Segments } from "../../ui/fields.js";
import { useMemo, useState } from "../../vendor/hooks.js";
import { h } from "../../vendor/preact.js";
import { isSealed } from "./table.js";

const HEX_BYTES_MAX = 64 * 1024;
/** Each coloured token is an element. */
const COLOURED_TOKENS_MAX = 10_000;

/** @param {{record: Api.Message}} props */
export function Body({ record: { message, message_encoding: encoding } }) {
	const bytes = useMemo(() => bytesOf(message ?? "", encoding), [message]);
	const text = encoding === "base64" ? null : message;
	const tokens = useMemo(() => text && indentJson(text), [text]);
	const options = { ...(tokens && { json: "JSON" }), ...(text && { text: "Text" }), hex: "Hex" };
	const [view, setView] = useState(Object.keys(options)[0] ?? "hex");
	const content = useMemo(() => {
		if (view === "hex") return hexDump(bytes.subarray(0, HEX_BYTES_MAX));
		if (view === "text" || !tokens) return visibleLines(text ?? "");
		if (tokens.length > COLOURED_TOKENS_MAX) return visibleLines(tokens.map((token) => token.text).join(""));
		return tokens.map((token) => span(`json-${token.kind}`, visibleLines(token.text)));
	}, [view, message]);
	const copied = useMemo(() => text ?? toHex(bytes), [message]);

	if (message === null) return notice("info", "The message is null.", "In a compacted topic, this deletes the key.");
	if (message === "") return notice("info", "The message is empty.");
	return box(
		"stack tight",
		isSealed(bytes) && notice("info", "The message is sealed.", "Only readers with its key can open it."),
		box(
			"buttons spread",
			h(Segments, { label: "Show as", options, value: view, onValue: setView }),
			h(CopyButton, { text: copied, what: "message" }),
		),
		h("pre", { class: `body ${view}`, tabIndex: 0, role: "group", "aria-label": "Message body" }, content),
		view === "hex" && bytes.length > HEX_BYTES_MAX && muted(`This shows the first ${size(HEX_BYTES_MAX)}.`),
	);
}
