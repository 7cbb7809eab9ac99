import type { Connection } from "./connection.js";
import type { Gap } from "./message.js";
export type LongPollOptions = {
    until?: AbortSignal;
    persistent: boolean;
    /**
     * Shortens the wait, for a reader that checks whether it has finished.
     */
    isBrief?: boolean;
    /**
     * Gets the response that arrives after `until`. Otherwise the request is cancelled.
     */
    onLate?: (page: any) => unknown;
};
export declare const PAUSE_MS = 500;
/** Reserves a connection for waiting. Returns a function that releases it, or nothing if none is free. */
export declare function reserveSlot(): (() => void) | undefined;
/**
 * Sends a poll or take. Returns nothing if `until` ends it.
 * @param {Connection} connection
 * @param {string} path
 * @param {object} body
 * @param {LongPollOptions} options
 */
export declare function longPoll(connection: Connection, path: string, body: object, { until, persistent, isBrief, onLate }: LongPollOptions): Promise<any>;
/**
 * Passes a gap to `onGap`, or else to the client's `onError`.
 * @param {Connection} connection
 * @param {Gap} gap
 * @param {(gap: Gap) => unknown} [onGap]
 */
export declare function reportGap(connection: Connection, gap: Gap, onGap?: (gap: Gap) => unknown): Promise<void>;
