// Timers and cancellation.

/** The longest delay of `setTimeout`, which treats a longer one as zero. */
export const TIMER_MAX_MS = 2 ** 31 - 1;

/**
 * Each signal gets one event listener, because Node warns of more than ten.
 * @type {WeakMap<AbortSignal, Set<() => void>>}
 */
const listenersOf = new WeakMap();

/**
 * Calls `listener` once `signal` is aborted. Returns a function that removes it.
 * @param {AbortSignal | undefined} signal
 * @param {() => void} listener
 * @returns {() => void}
 */
export function onAbort(signal, listener) {
	if (signal?.aborted) listener();
	if (!signal || signal.aborted) return () => {};

	const listeners = listenersOf.get(signal) ?? new Set();
	if (!listenersOf.has(signal)) signal.addEventListener("abort", () => listeners.forEach((it) => it()));
	listeners.add(listener);
	listenersOf.set(signal, listeners);
	return () => listeners.delete(listener);
}

/**
 * Returns a controller that is aborted together with `signal`. Abort it after use.
 * @param {AbortSignal} [signal]
 */
export function childOf(signal) {
	const child = new AbortController();
	const unlisten = onAbort(signal, () => child.abort(signal?.reason));
	onAbort(child.signal, unlisten);
	return child;
}

/**
 * Waits for `ms`, or until `signal` is aborted.
 * @param {number} ms
 * @param {AbortSignal} [signal]
 * @returns {Promise<void>}
 */
export async function sleep(ms, signal) {
	const { promise, resolve } = Promise.withResolvers();
	const timer = setTimeout(resolve, ms);
	const unlisten = onAbort(signal, () => resolve(undefined));

	await promise;
	clearTimeout(timer);
	unlisten();
}

/**
 * Awaits `promise`, or throws the reason of `signal`.
 * @template T
 * @param {Promise<T>} promise
 * @param {AbortSignal} [signal]
 * @returns {Promise<T>}
 */
export function unlessAborted(promise, signal) {
	return new Promise((resolve, reject) => {
		const unlisten = onAbort(signal, () => reject(signal?.reason));
		promise.then(resolve, reject).finally(unlisten);
	});
}

/**
 * Runs `task` after every pause of `intervalMs`. The returned function cancels that, and waits for a running task.
 * @param {number} intervalMs
 * @param {(cancelled: AbortSignal) => Promise<void>} task must not throw
 */
export function repeat(intervalMs, task) {
	const cancel = new AbortController();
	const loop = async () => {
		for (;;) {
			await sleep(intervalMs, cancel.signal);
			if (cancel.signal.aborted) return;
			await task(cancel.signal);
		}
	};

	const ended = loop();
	return () => {
		cancel.abort();
		return ended;
	};
}
