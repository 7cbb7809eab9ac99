/** The longest delay of `setTimeout`, which treats a longer one as zero. */
export declare const TIMER_MAX_MS: number;
/**
 * Calls `listener` once `signal` is aborted. Returns a function that removes it.
 * @param {AbortSignal | undefined} signal
 * @param {() => void} listener
 * @returns {() => void}
 */
export declare function onAbort(signal: AbortSignal | undefined, listener: () => void): () => void;
/**
 * Returns a controller that is aborted together with `signal`. Abort it after use.
 * @param {AbortSignal} [signal]
 */
export declare function childOf(signal?: AbortSignal): AbortController;
/**
 * Waits for `ms`, or until `signal` is aborted.
 * @param {number} ms
 * @param {AbortSignal} [signal]
 * @returns {Promise<void>}
 */
export declare function sleep(ms: number, signal?: AbortSignal): Promise<void>;
/**
 * Awaits `promise`, or throws the reason of `signal`.
 * @template T
 * @param {Promise<T>} promise
 * @param {AbortSignal} [signal]
 * @returns {Promise<T>}
 */
export declare function unlessAborted<T>(promise: Promise<T>, signal?: AbortSignal): Promise<T>;
/**
 * Runs `task` after every pause of `intervalMs`. The returned function cancels that, and waits for a running task.
 * @param {number} intervalMs
 * @param {(cancelled: AbortSignal) => Promise<void>} task must not throw
 */
export declare function repeat(intervalMs: number, task: (cancelled: AbortSignal) => Promise<void>): () => Promise<void>;
