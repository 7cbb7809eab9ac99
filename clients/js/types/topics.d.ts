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
export function createTopic(connection: Connection, name: string, options: TopicOptions, retryForMs?: number): Promise<boolean>;
export type TopicOptions = {
    mode?: "gossip" | "leader" | undefined;
    partitions?: number | undefined;
    replicationFactor?: number | undefined;
    retentionMs?: number | undefined;
    /**
     * The other settings of the HTTP API, such as `{cleanup: "compact"}`.
     */
    config?: Record<string, unknown> | undefined;
    signal?: AbortSignal | undefined;
};
import type { Connection } from "./connection.js";
