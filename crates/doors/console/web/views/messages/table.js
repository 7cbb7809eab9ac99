// The table of messages, with a preview of each.

import { bytesOf, looksBinary, toHex } from "../../text/bytes.js";
import { visible } from "../../text/escapes.js";
import { localTime } from "../../text/time.js";
import { size } from "../../text/units.js";
import { badge, span } from "../../ui/elements.js";
import { table } from "../../ui/table.js";
import { h } from "../../vendor/preact.js";
import { PREVIEW_BYTES, ROWS_MAX } from "./feed.js";

const SEALED_MAGIC = "89 48 53 01";

/** Identifies a message in an address. @param {{partition: number, offset: number}} record */
export const positionOf = ({ partition, offset }) => `${partition}:${offset}`;

/** @param {Uint8Array} bytes */
export const isSealed = (bytes) => toHex(bytes.subarray(0, 4)) === SEALED_MAGIC;

/** @param {Api.Message[]} rows @param {{hrefOf: (position: string) => string, search?: string, isCompact?: boolean}} options */
export function messageTable(rows, { hrefOf, search, isCompact }) {
	/** @param {Api.Message} record */
	const time = (record) => h("a", { href: hrefOf(positionOf(record)) }, timeOf(record.timestamp, isCompact));
	/** @type {(import("../../ui/table.js").Column<Api.Message> | false)[]} */
	const columns = [
		["Time", time, "opener"],
		!isCompact && ["Partition", (it) => it.partition, "number minor"],
		["Offset", (it) => it.offset, "number minor"],
		!isCompact && ["Key", (it) => it.key !== null && preview(it.key, it.key_encoding, search), "key minor"],
		["Message", (it) => preview(it.message, it.message_encoding, search), "wide"],
		!isCompact && ["Size", (it) => size(it.size), "number minor"],
	];
	const shown = columns.filter((column) => column !== false);
	return table({ label: "Messages", classes: "messages", rows, keyOf: positionOf, columns: shown, pageRows: ROWS_MAX });
}

/**
 * The columns for the key and the message of rows that the node may not have truncated.
 * @template T @param {(row: T) => Api.Content | undefined} contentOf @returns {import("../../ui/table.js").Column<T>[]}
 */
export function contentColumns(contentOf) {
	/** @param {"key" | "message"} part @param {Child} missing @returns {(row: T) => Child} */
	const cell = (part, missing) => (row) => {
		const content = contentOf(row);
		if (!content || (part === "key" && content.key === null)) return missing;
		return preview(cut(content[part], PREVIEW_BYTES), content[`${part}_encoding`]);
	};
	return [
		["Key", cell("key", null), "key minor"],
		["Message", cell("message", badge("plain", "unavailable")), "wide"],
	];
}

/** Cuts the key and the message to `length`, a multiple of 4 for base64. @template {Api.Content} T @param {T} record @returns {T} */
export const abridged = (record, length = PREVIEW_BYTES) => ({
	...record,
	key: cut(record.key, length),
	message: cut(record.message, length),
});

/** Copies the result, because a slice would keep the whole string in memory. @param {string | null} text @param {number} length */
const cut = (text, length) => (text && text.length > length ? structuredClone(text.slice(0, length)) : text);

/** Phones show only the time of day. @param {number} ms @param {boolean} [isCompact] */
export function timeOf(ms, isCompact) {
	const time = localTime(ms);
	return time.startsWith("@") ? time : [!isCompact && span("minor", time.slice(0, 11)), time.slice(11)];
}

/** Shows a key, message or header value on one line. @param {string | null} data @param {string} [encoding] @param {string} [search] */
export function preview(data, encoding, search) {
	if (!data) return badge("plain", data === null ? "null" : "empty");
	const isMatch = search && data.toLowerCase().includes(search.toLowerCase());
	if (encoding !== "base64" && (isMatch || !looksBinary(data))) return h("bdi", null, highlighted(data, search));
	const bytes = bytesOf(data, encoding);
	return isSealed(bytes) ? badge("plain", "sealed") : [badge("plain", "hex"), " ", toHex(bytes)];
}

/** @param {string} text @param {string} [search] */
function highlighted(text, search) {
	if (!search) return visible(text);
	const parts = text.split(new RegExp(`(${search.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&")})`, "iu"));
	return parts.map((part, at) => (at % 2 ? h("mark", null, visible(part)) : visible(part)));
}
