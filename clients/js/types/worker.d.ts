import { Message } from "./message.js";
import type { Connection } from "./connection.js";
import type { Gap, WireRecord } from "./message.js";
export type WorkOptions = {
    /**
     * The number of jobs that run at once; 1 by default.
     */
    concurrency?: number;
    /**
     * The time after which the job of a dead worker is redelivered; the queue's by default.
     */
    leaseMs?: number;
    /**
     * Gets the offsets that were deleted before the queue finished them.
     */
    onGap?: (gap: Gap) => unknown;
    /**
     * Returns once the queue is empty.
     */
    until?: "end";
    /**
     * Stops taking jobs. The call returns once the running ones are answered.
     */
    signal?: AbortSignal;
};
export type Job = Message & {
    attempt: number;
    signal: AbortSignal;
};
export type LeasedRecord = WireRecord & {
    lease: string;
    lease_ms: number;
    attempt: number;
};
/** Thrown by a worker's handler to fail its job without further attempts. */
export declare class Reject extends Error {
    /** @override */
    name: string;
}
/**
 * @param {Connection} connection
 * @param {string} topic
 * @param {string} group
 * @param {(job: Job) => unknown} handler
 * @param {WorkOptions & {retryDelayMs?: number}} options `retryDelayMs` replaces the queue's backoff.
 */
export declare function work(connection: Connection, topic: string, group: string, handler: (job: Job) => unknown, options: WorkOptions & {
    retryDelayMs?: number;
}): Promise<void>;
