import { HarkError, UnavailableError } from "./errors.js";
export type ConnectionOptions = {
    /**
     * The time that a node may take to respond, beyond the wait of a poll. 10 seconds by default.
     */
    timeoutMs?: number;
    /**
     * The time for which a request is retried. A minute by default.
     */
    retryForMs?: number;
    /**
     * Gets the errors that no call can throw: failed jobs, lost leases, gaps
     * without `onGap`, and outages that a reader waits through. By default they go to `console.warn`.
     */
    onError?: (error: unknown) => void;
    /**
     * Called when no node can be reached. By default, `onError` is.
     */
    onDisconnect?: (error: UnavailableError) => void;
    /**
     * Called when a node responds again.
     */
    onReconnect?: () => void;
};
export type RequestOptions = {
    /**
     * Cancels the request.
     */
    signal?: AbortSignal;
    /**
     * Ends the retries, but lets an attempt finish.
     */
    until?: AbortSignal;
    timeoutMs?: number;
    retryForMs?: number;
    /**
     * Retries without limit, and reports the error after each `retryForMs`.
     */
    persistent?: boolean;
    onRetry?: () => unknown;
    headers?: Record<string, string>;
};
export type Target = {
    server: string;
    authorization: string;
};
/**
 * @typedef {object} ConnectionOptions
 * @property {number} [timeoutMs] The time that a node may take to respond, beyond the wait of a poll. 10 seconds by default.
 * @property {number} [retryForMs] The time for which a request is retried. A minute by default.
 * @property {(error: unknown) => void} [onError] Gets the errors that no call can throw: failed jobs, lost leases, gaps
 *   without `onGap`, and outages that a reader waits through. By default they go to `console.warn`.
 * @property {(error: UnavailableError) => void} [onDisconnect] Called when no node can be reached. By default, `onError` is.
 * @property {() => void} [onReconnect] Called when a node responds again.
 */
/**
 * @typedef {object} RequestOptions
 * @property {AbortSignal} [signal] Cancels the request.
 * @property {AbortSignal} [until] Ends the retries, but lets an attempt finish.
 * @property {number} [timeoutMs]
 * @property {number} [retryForMs]
 * @property {boolean} [persistent] Retries without limit, and reports the error after each `retryForMs`.
 * @property {() => unknown} [onRetry]
 * @property {Record<string, string>} [headers]
 */
/** @typedef {{server: string, authorization: string}} Target */
/** True in pages and web workers. */
export declare const IN_BROWSER: boolean;
export declare class Connection {
    #private;
    servers: string[];
    timeoutMs: number;
    retryForMs: number;
    onError: (error: unknown) => void;
    /**
     * @param {string | string[]} servers
     * @param {ConnectionOptions & import("./login.js").LoginOptions} options
     */
    constructor(servers: string | string[], options: ConnectionOptions & import("./login.js").LoginOptions);
    /**
     * Posts JSON or bytes, or sends a GET without `body`. Returns the response's JSON. The request must be safe to repeat.
     * @param {string} path
     * @param {object} [body]
     * @param {RequestOptions} [options]
     * @returns {Promise<any>}
     */
    request(path: string, body?: object, options?: RequestOptions): Promise<any>;
    /**
     * Runs `attempt` until it succeeds, and fails over to the next node after each transient error.
     * @template T
     * @param {RequestOptions} options
     * @param {(target: Target) => Promise<T>} attempt
     * @returns {Promise<T>}
     */
    retry<T>({ signal, until, retryForMs, persistent, onRetry }: RequestOptions, attempt: (target: Target) => Promise<T>): Promise<T>;
    /**
     * Sends one request. Returns a successful response, and throws for any other.
     * @param {Target} target
     * @param {string} path
     * @param {string | Uint8Array | undefined} body
     * @param {AbortSignal} signal
     * @param {Record<string, string>} [extraHeaders]
     */
    fetch({ server, authorization }: Target, path: string, body: string | Uint8Array | undefined, signal: AbortSignal, extraHeaders?: Record<string, string>): Promise<Response>;
    /**
     * Moves later requests away from a failed node. Returns the node to use instead.
     * @param {string} server
     */
    avoid(server: string): string;
    /**
     * Returns whether a node responds at all.
     * @param {string} server
     * @param {number} timeoutMs
     * @param {"cors" | "no-cors"} [mode]
     */
    responds(server: string, timeoutMs: number, mode?: "cors" | "no-cors"): Promise<boolean>;
}
/**
 * @param {string} server
 * @param {number} timeoutMs
 */
export declare const noResponse: (server: string, timeoutMs: number) => UnavailableError;
/**
 * Wraps an error of `fetch`, whose own message in Node is only "fetch failed".
 * @param {string} server
 * @param {any} cause
 */
export declare function unreachable(server: string, cause: any): HarkError;
/**
 * Returns the path of a topic's route.
 * @param {string} topic
 * @param {string} route
 * @param {Record<string, unknown>} [query]
 */
export declare function topicPath(topic: string, route: string, query?: Record<string, unknown>): string;
