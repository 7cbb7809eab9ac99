import type { Connection, Target } from "./connection.js";
import type { Frame, Frames } from "./streams.js";
export type LinkRequest = {
    topic: string;
    position: {
        cursor: string;
    } | {
        from: string | undefined;
    };
    filter: Record<string, unknown>;
    /**
     * Ends the link.
     */
    signal: AbortSignal;
};
export type Link = {
    server: string;
    /**
     * The cursor at which the frames begin.
     */
    start: string;
    frames: Frames;
    /**
     * Ends the link.
     */
    controller: AbortController;
    /**
     * True if the link has no slot among the browser's connections, and must end soon.
     */
    isBrief: boolean;
};
/**
 * Opens an event stream, which reports its errors and its start. A page then moves to a WebSocket, which is exempt
 * from the browser's limit of connections. If it cannot, and has no free slot, it reconnects at intervals.
 * @param {Connection} connection
 * @param {Target} target
 * @param {LinkRequest} request
 * @returns {Promise<Link>}
 */
export declare function openLink(connection: Connection, target: Target, request: LinkRequest): Promise<Link>;
/**
 * Yields the frames of a link until it fails. If the cause persists, the next connection throws it.
 * @param {Connection} connection
 * @param {Link} link
 */
export declare function watchLink(connection: Connection, { server, frames, controller, isBrief }: Link): AsyncGenerator<Frame[], void, unknown>;
