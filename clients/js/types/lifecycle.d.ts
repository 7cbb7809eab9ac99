export declare class Lifecycle {
    #private;
    get closed(): AbortSignal;
    checkOpen(): void;
    close(): void;
    /**
     * Waits for the consumers and workers. The limit ends the wait of a handler for itself.
     * @param {number} limitMs
     */
    untilReadersEnd(limitMs: number): Promise<void>;
    /**
     * Runs a consumer or worker, with a signal that `close` aborts too.
     * @param {AbortSignal | undefined} signal
     * @param {(signal: AbortSignal) => Promise<void>} read
     */
    intake(signal: AbortSignal | undefined, read: (signal: AbortSignal) => Promise<void>): Promise<void>;
    /**
     * Wraps a handler, so that the client stays usable while it runs.
     * @template T
     * @param {(input: T) => unknown} handler
     * @returns {(input: T) => Promise<unknown>}
     */
    counted<T>(handler: (input: T) => unknown): (input: T) => Promise<unknown>;
}
