/**
 * @param {Hark} hark
 * @param {Connection} connection
 * @param {string} topic
 * @param {unknown} value
 * @param {RequestOptions} options
 */
export function request(hark: Hark, connection: Connection, topic: string, value: unknown, options: RequestOptions): Promise<Message>;
export const RETRY_DELAY_MS: 200;
export function replying(hark: Hark, connection: Connection, topic: string, handler: (job: Job) => unknown): (/** @type {Job} */ job: Job) => Promise<void>;
export type RequestOptions = {
    headers?: MessageOptions["headers"];
    timeoutMs?: number;
    signal?: AbortSignal;
};
import type { Hark } from "./index.js";
import type { Connection } from "./connection.js";
import type { Message } from "./message.js";
import type { Job } from "./worker.js";
import type { MessageOptions } from "./message.js";
