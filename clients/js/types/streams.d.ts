import type { Target } from "./connection.js";
import type { ErrorCode } from "./errors.js";
import type { Gap, WireRecord } from "./message.js";
export type Frame = {
    record?: WireRecord;
    gap?: Gap;
    unavailable?: unknown[];
    error?: {
        code: ErrorCode;
        message: string;
    };
    cursor?: string;
};
export type Frames = AsyncGenerator<Frame[], void>;
/**
 * Parses server-sent events, and yields those of each chunk.
 * @param {Response} response
 * @param {string} server
 * @returns {Frames}
 */
export declare function readEvents(response: Response, server: string): Frames;
/**
 * Opens a WebSocket. Returns nothing if that fails, since browsers do not reveal the cause.
 * @param {Target} target
 * @param {string} topic
 * @param {Record<string, unknown>} query
 * @param {AbortSignal} signal
 * @returns {Promise<Frames | undefined>}
 */
export declare function openSocket({ server, authorization }: Target, topic: string, query: Record<string, unknown>, signal: AbortSignal): Promise<Frames | undefined>;
