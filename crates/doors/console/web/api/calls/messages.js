// The calls that read and publish messages.

import { toBase64, utf8 } from "../../text/bytes.js";
import { ARGUMENT_LENGTH_MAX, quote } from "../../text/shell.js";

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

/** The way for programs to follow a topic. @param {string} topic @param {Scalar} partition @returns {Call} */
export const stream = (topic, partition) => ({
	method: "GET",
	path: `topics/${encodeURIComponent(topic)}/stream`,
	query: { partition },
	hark: { name: "sub", args: [topic], options: { partition } },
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
function publishCommand({ topic, message, key, partition, headers = {}, ...encodings }, acks, file) {
	const pairs = Object.entries(headers).flatMap(([name, values]) => [values].flat().map((value) => ({ name, value })));
	/** @param {unknown} value @returns {value is string} */
	const isText = (value) => typeof value === "string" && !value.includes("\0");
	if (typeof message !== "string") return "hark pub cannot publish null.";
	if (key != null && (!isText(key) || encodings.key_encoding === "base64")) return "hark pub takes only text as a key.";
	if (pairs.some(({ name, value }) => !isText(value) || !/^[^=\0]+$/.test(name))) {
		return "hark pub takes only headers of the form NAME=TEXT.";
	}
	const options = { key, header: pairs.map(({ name, value }) => `${name}=${value}`), partition, acks };
	const isBase64 = encodings.message_encoding === "base64";
	if (file) return { name: "pub", args: [topic], options: { ...options, file } };
	if (!isBase64 && isText(message) && message.length <= ARGUMENT_LENGTH_MAX)
		return { name: "pub", args: [topic, message], options };
	const input = `echo ${quote(isBase64 ? message : toBase64(utf8(message)))} | base64 -d`;
	return { name: "pub", args: [topic], options: { ...options, file: "-" }, input };
}
