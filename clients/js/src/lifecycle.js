// Whether a client is closed, and what that means while handlers run.

import { clientClosed } from "./errors.js";
import { TIMER_MAX_MS, childOf, onAbort, sleep } from "./signals.js";

export class Lifecycle {
	/** Aborted by `close`. It ends consumers and workers. */
	#closing = new AbortController();
	/** Aborted once the last handler has returned after `close`. Until then, any subscription may be part of its work. */
	#closed = new AbortController();
	#handlers = 0;
	/** @type {Set<Promise<void>>} */
	#readers = new Set();

	get closed() {
		return this.#closed.signal;
	}

	checkOpen() {
		if (this.closed.aborted) throw clientClosed();
	}

	close() {
		this.#closing.abort();
		if (this.#handlers === 0) this.#closed.abort();
	}

	/**
	 * Waits for the consumers and workers. The limit ends the wait of a handler for itself.
	 * @param {number} limitMs
	 */
	async untilReadersEnd(limitMs) {
		const ended = new AbortController();
		void Promise.allSettled(this.#readers).then(() => ended.abort());
		await sleep(Math.min(limitMs, TIMER_MAX_MS), ended.signal);
	}

	/**
	 * Runs a consumer or worker, with a signal that `close` aborts too.
	 * @param {AbortSignal | undefined} signal
	 * @param {(signal: AbortSignal) => Promise<void>} read
	 */
	async intake(signal, read) {
		this.checkOpen();
		const ended = childOf(signal);
		const unlisten = onAbort(this.#closing.signal, () => ended.abort());

		const reader = read(ended.signal);
		this.#readers.add(reader);
		try {
			await reader;
		} catch (error) {
			if (!ended.signal.aborted || error !== ended.signal.reason) throw error;
		} finally {
			this.#readers.delete(reader);
			unlisten();
			ended.abort();
		}
	}

	/**
	 * Wraps a handler, so that the client stays usable while it runs.
	 * @template T
	 * @param {(input: T) => unknown} handler
	 * @returns {(input: T) => Promise<unknown>}
	 */
	counted(handler) {
		return async (input) => {
			this.#handlers++;
			try {
				return await handler(input);
			} finally {
				this.#handlers--;
				if (this.#closing.signal.aborted) this.close();
			}
		};
	}
}
