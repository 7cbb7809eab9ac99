/**
 * Parses server-sent events, and yields those of each chunk.
 * @param {Response} response
 * @param {string} server
 * @returns {Frames}
 */
export function readEvents(response: Response, server: string): Frames;
/**
 * Opens a WebSocket. Returns nothing if that fails, since browsers do not reveal the cause.
 * @param {Target} target
 * @param {string} topic
 * @param {Record<string, unknown>} query
 * @param {AbortSignal} signal
 * @returns {Promise<Frames | undefined>}
 */
export function openSocket({ server, authorization }: Target, topic: string, query: Record<string, unknown>, signal: AbortSignal): Promise<Frames | undefined>;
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
import type { Target } from "./connection.js";
import type { WireRecord } from "./message.js";
import type { Gap } from "./message.js";
import type { ErrorCode } from "./errors.js";
