import type { Connection } from "./connection.js";
import type { Hark } from "./index.js";
import type { Message, MessageOptions } from "./message.js";
import type { Job } from "./worker.js";
export type RequestOptions = {
    headers?: MessageOptions["headers"];
    timeoutMs?: number;
    signal?: AbortSignal;
};
export declare const RETRY_DELAY_MS = 200;
/**
 * @param {Hark} hark
 * @param {Connection} connection
 * @param {string} topic
 * @param {unknown} value
 * @param {RequestOptions} options
 */
export declare function request(hark: Hark, connection: Connection, topic: string, value: unknown, options: RequestOptions): Promise<Message>;
/**
 * Returns the handler of a worker that replies with the results of `handler`.
 * @param {Hark} hark
 * @param {Connection} connection
 * @param {string} topic
 * @param {(job: Job) => unknown} handler
 */
export declare const replying: (hark: Hark, connection: Connection, topic: string, handler: (job: Job) => unknown) => (/** @type {Job} */ job: Job) => Promise<void>;
