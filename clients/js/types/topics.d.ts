import type { Connection } from "./connection.js";
export type TopicOptions = {
    mode?: "leader" | "gossip";
    partitions?: number;
    replicationFactor?: number;
    retentionMs?: number;
    /**
     * The other settings of the HTTP API, such as `{cleanup: "compact"}`.
     */
    config?: Record<string, unknown>;
    signal?: AbortSignal;
};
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
export declare function createTopic(connection: Connection, name: string, options: TopicOptions, retryForMs?: number): Promise<boolean>;
