/**
 * @param {Connection} connection
 * @param {string} topic
 * @param {string} group
 * @param {(job: Job) => unknown} handler
 * @param {WorkOptions & {retryDelayMs?: number}} options `retryDelayMs` replaces the queue's backoff.
 */
export function work(connection: Connection, topic: string, group: string, handler: (job: Job) => unknown, options: WorkOptions & {
    retryDelayMs?: number;
}): Promise<void>;
/** Thrown by a worker's handler to fail its job without further attempts. */
export class Reject extends Error {
}
export type WorkOptions = {
    /**
     * The number of jobs that run at once; 1 by default.
     */
    concurrency?: number | undefined;
    /**
     * The time after which the job of a dead worker is redelivered; the queue's by default.
     */
    leaseMs?: number | undefined;
    /**
     * Gets the offsets that were deleted before the queue finished them.
     */
    onGap?: ((gap: Gap) => unknown) | undefined;
    /**
     * Returns once the queue is empty.
     */
    until?: "end" | undefined;
    /**
     * Stops taking jobs. The call returns once the running ones are answered.
     */
    signal?: AbortSignal | undefined;
};
/**
 * `attempt` counts from 1. `signal` is aborted if the lease is lost, so that another worker may have the job.
 */
export type Job = Message & {
    attempt: number;
    signal: AbortSignal;
};
export type LeasedRecord = WireRecord & {
    lease: string;
    lease_ms: number;
    attempt: number;
};
import type { Connection } from "./connection.js";
import type { Gap } from "./message.js";
import { Message } from "./message.js";
import type { WireRecord } from "./message.js";
