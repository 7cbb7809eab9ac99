// Keeps the response to a call up to date while the page is in use.

import { useEffect, useState } from "../vendor/hooks.js";
import { ApiError, send } from "./http.js";
import { session } from "./session.js";
import { Store, useStore } from "./store.js";

const RETRY_MS = 2000;

/** Counts the user's changes. After each one, all queries run again. */
export const revision = new Store(0);

/**
 * Sends `call` every `everyMs`, or once. During an outage `data` keeps its last value. After `call` has changed, `data`
 * is `isStale` until the new response arrives.
 * @template T @param {Call<T> | null} call @param {number} [everyMs]
 * @returns {{data?: T, error?: ApiError, isStale: boolean}}
 */
export function useQuery(call, everyMs) {
	const key = JSON.stringify(call);
	const [state, setState] = useState(/** @type {{key?: string, data?: T, error?: ApiError}} */ ({}));
	useTask(
		async (signal) => {
			for (let delayMs = /** @type {number | undefined} */ (0); call && delayMs !== undefined;) {
				await pause(delayMs, signal);
				const started = performance.now();
				try {
					setState({ key, data: await send(call, { signal }) });
					// A node that is slow to respond is asked less often.
					delayMs = everyMs && Math.max(everyMs, Math.min(3 * (performance.now() - started), 3 * everyMs));
				} catch (error) {
					if (!(error instanceof ApiError)) throw error;
					setState((old) => ({ key, error, data: error.isTransient && old.key === key ? old.data : undefined }));
					delayMs = error.isTransient ? RETRY_MS : everyMs;
				}
			}
		},
		[key, useStore(revision)],
	);
	const isStale = state.key !== key;
	return call ? { data: state.data, error: isStale ? undefined : state.error, isStale } : { isStale };
}

/**
 * Runs `task`, and aborts it when `inputs` change or the component is removed.
 * @param {(signal: AbortSignal) => Promise<void>} task @param {unknown[]} inputs
 */
export function useTask(task, inputs) {
	useEffect(() => {
		const controller = new AbortController();
		task(controller.signal).catch((error) => controller.signal.aborted || reportError(error));
		return () => controller.abort();
	}, inputs);
}

/**
 * Waits for `ms`, and then for as long as the login form is open or, except before a first request, the tab is hidden.
 * @param {number} ms @param {AbortSignal} signal
 */
export async function pause(ms, signal) {
	for (let wait = ms; wait > 0 || session.value.form; wait = ms > 0 && document.hidden ? 250 : 0) {
		await new Promise((resolve) => setTimeout(resolve, wait || 100));
		signal.throwIfAborted();
	}
}
