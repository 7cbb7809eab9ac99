// The calls that read and publish messages.

import { toBase64, utf8 } from "../../text/bytes.js";
import { ARGUMENT_LENGTH_MAX, quote } from "../../text/shell.js";
import { DURATIONS, exact } from "../../text/units.js";

/** Uses POST, because a cursor may be too long for a URL. @param {string} topic @param {Api.Browse} body @returns {Call<Api.Page>} */
export function browse(topic, body) {
	const { max, from, partition, search } = body;
	const options = { count: max, from, oldest: body.order === "oldest", partition, search, in: body.search_in };
	return {
		method: "POST",
		path: `topics/${encodeURIComponent(topic)}/browse`,
		body,
		hark: body.cursor
			? "hark browse takes no cursor. Give it a larger --count."
			: { name: "browse", args: [topic], options },
	};
}

/** @param {string} topic @param {string} position `PARTITION:OFFSET` @param {number} [truncate] */
export function getMessage(topic, position, truncate) {
	const [partition, from] = position.split(":");
	return browse(topic, { partition, from, max: 1, truncate, subscribe: false });
}

/**
 * Polls for the newest value of each key, and with a cursor for the changes since.
 * @param {string} topic @param {string | undefined} prefix @param {string} [cursor] @returns {Call<Api.Polled>}
 */
export const pollValues = (topic, prefix, cursor) => ({
	method: "POST",
	path: "poll",
	body: { topic, key_prefix: prefix, max: 1000, timeout_ms: 1000, ...(cursor ? { cursor } : { from: "last-per-key" }) },
	hark: { name: "sub", args: [topic], options: { from: "last-per-key", "key-prefix": prefix, json: true } },
});

/** @param {string} topics Names and patterns, separated by commas. @param {{partition?: Scalar, from?: string}} [query] @returns {Call} */
export const stream = (topics, query) => ({
	method: "GET",
	path: `topics/${encodeURIComponent(topics).replaceAll("%2C", ",")}/stream`,
	query,
	hark: { name: "sub", args: topics.split(","), options: query },
});

/** @param {string} topic @param {{max: number, after?: string}} query @returns {Call<Api.ScheduledPage>} */
export const listScheduled = (topic, query) => ({
	method: "GET",
	path: `topics/${encodeURIComponent(topic)}/scheduled`,
	query,
	hark: { name: "topic scheduled", args: [topic], options: query },
});

/** The id goes into the query, because browsers resolve . and .. in a path. @param {string} topic @param {string} id @returns {Call} */
export const cancelScheduled = (topic, id) => ({
	method: "DELETE",
	path: `topics/${encodeURIComponent(topic)}/scheduled/-`,
	query: { id },
	hark: id.includes("\0") ? "hark topic cancel takes only text as an id." : { name: "topic cancel", args: [topic, id] },
});

/** @param {Api.Publish} body @param {string} [acks] @param {string} [file] @returns {Call<Api.Receipt>} */
export const publish = (body, acks, file) => ({
	method: "POST",
	path: "publish",
	query: { acks },
	body,
	file,
	hark: publishCommand(body, acks, file),
});

/** @param {Api.Publish} body @param {string} [acks] @param {string} [file] @returns {Command | string} */
function publishCommand(
	{ topic, message, key, partition, headers = {}, id, delay_ms, deliver_at: at, ...encodings },
	acks,
	file,
) {
	const pairs = Object.entries(headers).flatMap(([name, values]) => [values].flat().map((value) => ({ name, value })));
	/** @param {unknown} value @returns {value is string} */
	const isText = (value) => typeof value === "string" && !value.includes("\0");
	if (typeof message !== "string") return "hark pub cannot publish null.";
	if (key != null && (!isText(key) || encodings.key_encoding === "base64")) return "hark pub takes only text as a key.";
	if (pairs.some(({ name, value }) => !isText(value) || !/^[^=\0]+$/.test(name))) {
		return "hark pub takes only headers of the form NAME=TEXT.";
	}
	const header = pairs.map(({ name, value }) => `${name}=${value}`);
	const delay = delay_ms == null ? undefined : exact(delay_ms, DURATIONS);
	const options = { key, header, partition, acks, id: isText(id) ? id : undefined, delay, at };
	const isBase64 = encodings.message_encoding === "base64";
	if (file) return { name: "pub", args: [topic], options: { ...options, file } };
	if (!isBase64 && isText(message) && message.length <= ARGUMENT_LENGTH_MAX)
		return { name: "pub", args: [topic, message], options };
	const input = `echo ${quote(isBase64 ? message : toBase64(utf8(message)))} | base64 -d`;
	return { name: "pub", args: [topic], options: { ...options, file: "-" }, input };
}
