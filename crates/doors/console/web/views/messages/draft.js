// A message as the publish form holds it. A stored message that passes through unedited keeps every byte.

import { bytesOf, parseHex, textOf, toBase64, toHex } from "../../text/bytes.js";
import { parseTime } from "../../text/time.js";
import { InputError, parseCount, parseDuration } from "../../text/units.js";

/** Browsers are slow to edit longer texts, so a larger message is republished as it is. */
const EDITABLE_BYTES_MAX = 256 * 1024;
/** A copy with the id of its original would not be stored. */
const ID_HEADER = "hark-id";

/**
 * @typedef {object} Value
 * @property {string} format "text", "hex", "file" or "null".
 * @property {string} text
 * @property {boolean} [isCrlf] Text fields turn every line end into LF.
 * @property {{name: string, size: number, base64: string}} [file]
 */
/** @typedef {{name: string, value: Value, isAdded?: boolean}} Header An added row is ignored while it is empty. */
/** @typedef {{key: Value, message: Value, headers: Header[]}} Draft */

/** @type {Draft} */
export const BLANK = { key: { format: "null", text: "" }, message: { format: "text", text: "" }, headers: [] };

/** Lists the headers, one entry for each value. @param {Api.Headers} headers */
export const headerPairs = (headers) =>
	Object.entries(headers).flatMap(([name, values]) =>
		[values]
			.flat()
			.map((value) =>
				value instanceof Object ? { name, data: value.base64, encoding: "base64" } : { name, data: value },
			),
	);

/** The name of a download, which the commands for a large copy read. @param {Api.Message} record */
export const fileNameOf = ({ partition, offset }) => `message-${partition}-${offset}.bin`;

/** @param {Api.Message} record @returns {Draft} */
export const draftOf = (record) => ({
	key: valueOf(record.key, record.key_encoding, false),
	message:
		record.size > EDITABLE_BYTES_MAX
			? fileValue(fileNameOf(record), bytesOf(record.message ?? "", record.message_encoding))
			: valueOf(record.message, record.message_encoding, true),
	headers: headerPairs(record.headers)
		.filter(({ name }) => name !== ID_HEADER)
		.map(({ name, data, encoding }) => ({ name, value: valueOf(data, encoding, false) })),
});

/** @param {string} name @param {Uint8Array} bytes @returns {Value} */
export const fileValue = (name, bytes) => ({
	format: "file",
	text: "",
	file: { name, size: bytes.length, base64: toBase64(bytes) },
});

/** Uses hexadecimal for what a text field would change. @param {string | null} data @param {string | undefined} encoding @param {boolean} hasLines @returns {Value} */
function valueOf(data, encoding, hasLines) {
	if (data === null) return { format: "null", text: "" };
	const isCrlf = data.includes("\r\n");
	const changed = !hasLines ? /[\r\n\0]/ : isCrlf ? /\r(?!\n)|(?<!\r)\n|\0/ : /[\r\0]/;
	if (encoding === "base64" || changed.test(data)) return { format: "hex", text: toHex(bytesOf(data, encoding)) };
	return { format: "text", text: data.replaceAll("\r\n", "\n"), isCrlf };
}

/** Changes the format, and converts the content if that loses nothing. @param {Value} value @param {string} format @param {boolean} hasLines @returns {Value} */
export function converted(value, format, hasLines) {
	if (value.format === "text" && format === "hex") return { format, text: toHex(bytesOf(encode(value, "")[0] ?? "")) };
	if (value.format === "hex" && format === "text" && /^(\s*[\da-f]{2})*\s*$/i.test(value.text)) {
		const text = textOf(parseHex(value.text, ""));
		const asText = valueOf(text, undefined, hasLines);
		if (asText.format === "text") return asText;
	}
	return { ...value, format };
}

/** @param {Value} value @param {string} label @returns {[data: string | null, encoding?: "base64"]} */
function encode({ format, text, isCrlf, file }, label) {
	if (format === "null") return [null];
	if (format === "text") return [isCrlf ? text.replaceAll("\n", "\r\n") : text];
	if (format === "hex") return [toBase64(parseHex(text, label)), "base64"];
	if (!file) throw new InputError("Choose a file.");
	return [file.base64, "base64"];
}

/** @param {string} topic @param {Draft} draft @param {string} partition @returns {Api.Publish} */
export function requestOf(topic, draft, partition) {
	const [key, key_encoding] = encode(draft.key, "The key");
	const [message, message_encoding] = encode(draft.message, "The message");
	/** @type {Map<string, unknown[]>} */
	const byName = new Map();
	for (const { name, value } of draft.headers.filter((it) => !it.isAdded || it.name || it.value.text)) {
		const [data, encoding] = encode(value, "A header value");
		byName.set(name, [...(byName.get(name) ?? []), encoding ? { base64: data } : data]);
	}
	const headers = Array.from(byName, ([name, values]) => [name, values.length === 1 ? values[0] : values]);
	return {
		topic,
		key: key ?? undefined,
		key_encoding,
		headers: headers.length ? Object.fromEntries(headers) : undefined,
		partition: parseCount(partition, "The partition"),
		message,
		message_encoding,
	};
}

/** @param {{delivery: string, delay: string, time: string}} fields @returns {Pick<Api.Publish, "delay_ms" | "deliver_at">} */
export function scheduleOf({ delivery, delay, time }) {
	if (delivery === "time")
		return { deliver_at: new Date(parseTime(time, "Enter a time such as 2027-01-31 14:30.")).toISOString() };
	if (delivery === "delay" && !delay.trim()) throw new InputError("Enter a delay.");
	return delivery === "delay" ? { delay_ms: parseDuration(delay, "The delay") } : {};
}
