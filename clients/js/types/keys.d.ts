import { Message } from "./message.js";
export type Connection = import("./connection.js").Connection;
export type LastOptions = {
    key?: import("./message.js").Key;
    /**
     * Retries while the node cannot rule out a newer message, instead of telling `onError`.
     */
    requireCurrent?: boolean;
    signal?: AbortSignal;
};
export type PublishIfOptions = {
    key: import("./message.js").Key;
    /**
     * That of the key's newest message. Without one, the key must have no value.
     */
    version: string | null | undefined;
    headers?: import("./message.js").MessageOptions["headers"];
    id?: string;
    signal?: AbortSignal;
};
export type ConditionalReceipt = {
    topic: string;
    partition: number;
    offset: number;
    version: string;
    duplicate: boolean;
};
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
export declare function last(connection: Connection, topic: string, options: LastOptions): Promise<Message | null>;
/**
 * @param {Connection} connection
 * @param {string} topic
 * @param {unknown[]} values
 * @param {PublishIfOptions} options
 * @returns {Promise<ConditionalReceipt>}
 */
export declare function publishIf(connection: Connection, topic: string, values: unknown[], options: PublishIfOptions): Promise<ConditionalReceipt>;
