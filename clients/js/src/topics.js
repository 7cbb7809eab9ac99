// Creates topics.

import { hasCode } from "./errors.js";
import { checkOptions } from "./message.js";

/** @import { Connection } from "./connection.js" */
/**
 * @typedef {object} TopicOptions
 * @property {"leader" | "gossip"} [mode]
 * @property {number} [partitions]
 * @property {number} [replicationFactor]
 * @property {number} [retentionMs]
 * @property {Record<string, unknown>} [config] The other settings of the HTTP API, such as `{cleanup: "compact"}`.
 * @property {AbortSignal} [signal]
 */

/**
 * @param {Connection} connection
 * @param {string} name
 * @param {TopicOptions} options
 * @param {number} [retryForMs]
 */
export async function createTopic(connection, name, options, retryForMs) {
	checkOptions(options, "mode partitions replicationFactor retentionMs config signal");
	const { mode, partitions, replicationFactor, retentionMs, signal } = options;
	const config = { retention_ms: retentionMs, ...options.config };

	try {
		const body = { name, mode, partitions, replication_factor: replicationFactor, config };
		await connection.request("/admin/topics", body, { signal, retryForMs });
		return true;
	} catch (error) {
		if (!hasCode(error, "topic_exists")) throw error;
		return false;
	}
}
