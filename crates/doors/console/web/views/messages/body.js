// Shows the body of a message as indented JSON, as text or as hexadecimal.

import { bytesOf, hexDump, looksBinary, toHex } from "../../text/bytes.js";
import { visibleLines } from "../../text/escapes.js";
import { indentJson } from "../../text/json.js";
import { Button, CopyButton } from "../../ui/button.js";
import { box, muted, notice, span } from "../../ui/elements.js";
import { Segments } from "../../ui/fields.js";
import { useMemo, useState } from "../../vendor/hooks.js";
import { h } from "../../vendor/preact.js";
import { isSealed } from "./table.js";

/** A browser takes seconds to lay out a megabyte of short lines, so a long body appears in parts. */
const PART_CHARACTERS = 80_000;
const HEX_CHARACTERS_PER_BYTE = 5;
/** Each coloured token is an element. */
const COLOURED_TOKENS_MAX = 10_000;

/** @param {{record: Api.Content}} props */
export function Body({ record: { message, message_encoding: encoding } }) {
	const bytes = useMemo(() => bytesOf(message ?? "", encoding), [message]);
	const text = encoding === "base64" ? null : message;
	const tokens = useMemo(() => text && indentJson(text), [text]);
	const options = { ...(tokens && { json: "JSON" }), ...(text && { text: "Text" }), hex: "Hex" };
	const [view, setView] = useState(text && !looksBinary(text) ? (tokens ? "json" : "text") : "hex");
	const [parts, setParts] = useState(1);
	const [content, isCut] = useMemo(() => {
		const length = parts * PART_CHARACTERS;
		const hexBytes = length / HEX_CHARACTERS_PER_BYTE;
		if (view === "hex") return [hexDump(bytes.subarray(0, hexBytes)), bytes.length > hexBytes];
		const whole = (view === "json" && tokens ? tokens.map((token) => token.text).join("") : text) ?? "";
		if (view === "text" || !tokens || tokens.length > COLOURED_TOKENS_MAX || whole.length > length) {
			return [visibleLines(whole.slice(0, length)), whole.length > length];
		}
		return [tokens.map((token) => span(`json-${token.kind}`, visibleLines(token.text))), false];
	}, [view, message, parts]);
	const copied = useMemo(
		() => (text === null || (view === "hex" && looksBinary(text)) ? toHex(bytes) : text),
		[view, message],
	);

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
		isCut &&
			box("buttons", muted("The message continues."), h(Button, { onClick: () => setParts(2 * parts) }, "Show more")),
	);
}
