// Lookups, and publishes that depend on them.

import { topicPath } from "./connection.js";
import { HarkError } from "./errors.js";
import { Message, checkOptions, keyFields, randomId, toBytes, toWire } from "./message.js";

/** @typedef {import("./connection.js").Connection} Connection */
/**
 * @typedef {object} LastOptions
 * @property {import("./message.js").Key} [key]
 * @property {boolean} [requireCurrent] Retries while the node cannot rule out a newer message, instead of telling `onError`.
 * @property {AbortSignal} [signal]
 */
/**
 * @typedef {object} PublishIfOptions
 * @property {import("./message.js").Key} key
 * @property {string | null | undefined} version That of the key's newest message. Without one, the key must have no value.
 * @property {import("./message.js").MessageOptions["headers"]} [headers]
 * @property {string} [id]
 * @property {AbortSignal} [signal]
 */
/**
 * The place and the version of the last message of a conditional publish.
 * @typedef {{topic: string, partition: number, offset: number, version: string, duplicate: boolean}} ConditionalReceipt
 */

/**
 * @param {Connection} connection
 * @param {string} topic
 * @param {LastOptions} options
 */
export async function last(connection, topic, options) {
	checkOptions(options, "key requireCurrent signal");
	const { key, requireCurrent, signal } = options;
	const path = topicPath(topic, "last", { ...keyFields(key), require_current: requireCurrent || undefined });
	const { record, unavailable } = await connection.request(path, undefined, { signal });

	if (unavailable) {
		const warning = `the newest message of ${topic} may be outdated: ${unavailable[0].reason}`;
		connection.onError(new HarkError("outdated", warning));
	}
	return record && record.message !== null ? new Message(topic, record) : null;
}

/**
 * @param {Connection} connection
 * @param {string} topic
 * @param {unknown[]} values
 * @param {PublishIfOptions} options
 * @returns {Promise<ConditionalReceipt>}
 */
export async function publishIf(connection, topic, values, options) {
	if (!Array.isArray(values)) throw new TypeError("the values must be a list, even if there is only one");
	checkOptions(options, "key version headers id signal");
	const { version, id, signal } = options;

	// A node recognizes a retry by the id of the first message.
	const ids = [id ?? randomId()];
	const lines = values.map((value, index) => ({ ...toWire(topic, value, options), id: ids[index] }));
	const body = toBytes(lines.map((it) => `${JSON.stringify(it)}\n`).join(""));

	const path = topicPath(topic, "records", { if_version: version ?? "absent" });
	const answer = await connection.request(path, body, { signal, headers: { "content-type": "application/x-ndjson" } });

	const { partition, last_offset: offset } = answer.partitions[0];
	return { topic, partition, offset, version: answer.version, duplicate: "duplicates" in answer };
}
