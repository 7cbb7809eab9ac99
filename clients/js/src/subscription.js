// Follows topics from a cursor, and reconnects at that cursor after any failure.

import { TimeoutError, UnavailableError } from "./errors.js";
import { openLink, watchLink } from "./link.js";
import { Message } from "./message.js";
import { PAUSE_MS, reportGap } from "./polling.js";
import { TIMER_MAX_MS, childOf, sleep } from "./signals.js";

/** @import { Connection } from "./connection.js" */
/** @import { Link } from "./link.js" */
/** @import { Gap } from "./message.js" */
/** @import { Frame } from "./streams.js" */
/**
 * @typedef {object} SubscribeOptions
 * @property {string | number | Date} [start] `"latest"` (the default), `"earliest"`, `"last:50"`,
 *   `"last-per-key"`, an offset, an age such as `"1h"`, or a time.
 * @property {string | null} [cursor] The cursor of a message, to continue after it. It overrides `start`.
 * @property {string} [key] Reads only the messages with this key.
 * @property {string} [keyPrefix] Reads only the messages whose key begins with this text.
 * @property {number} [timeoutMs] Throws a `TimeoutError` after waiting this long for a message.
 * @property {(gap: Gap) => unknown} [onGap] Gets the offsets that were deleted or damaged before they were read.
 * @property {AbortSignal} [signal] Ends the subscription, which throws the signal's reason.
 */
/** @typedef {Message & {cursor: string}} SubscriptionMessage */

/** The shortest time between two connections, unless the first one delivered something. */
const RECONNECT_PAUSE_MS = 500;
const SNAPSHOT_RECORDS = 1000;

/** An async iterator of messages. Leaving a `for await` loop closes it. */
export class Subscription {
	#connection;
	#topic;
	#options;
	#messages = this.#read();
	#ended;
	#isClosed = false;
	#cursor;
	/** @type {Link | undefined} */
	#link;

	/**
	 * @private
	 * @param {Connection} connection
	 * @param {string} topic
	 * @param {SubscribeOptions} options
	 */
	constructor(connection, topic, options) {
		this.#connection = connection;
		this.#topic = topic;
		this.#options = options;
		this.#cursor = options.cursor ?? "";
		this.#ended = childOf(options.signal);
	}

	/**
	 * Returns a subscription whose position is fixed.
	 * @param {Connection} connection
	 * @param {string} topic
	 * @param {SubscribeOptions} options
	 */
	static async open(connection, topic, options) {
		const subscription = new Subscription(connection, topic, options);
		try {
			if (!options.cursor && (options.start ?? "latest") === "latest") await subscription.#findEnd();
			const link = await subscription.#connect(false);
			if (link.isBrief) link.controller.abort();
			return subscription;
		} catch (error) {
			subscription.close();
			throw error;
		}
	}

	/** The position after the last message that was returned, or else the start. */
	get cursor() {
		return this.#cursor;
	}

	/**
	 * Returns the messages that complete the state of the start `"last-per-key"`. Iterating continues after them.
	 * @returns {Promise<Message[]>}
	 */
	async snapshot() {
		const { signal } = this.#ended;
		// Only a poll reports the end of a snapshot. The next iteration opens a new stream.
		this.#link?.controller.abort();
		this.#link = undefined;
		this.#messages = this.#read();

		const messages = [];
		const body = { ...this.#parameters(), topic: this.#topic, timeout_ms: 0, max: SNAPSHOT_RECORDS };
		let cursor = this.#cursor;
		for (;;) {
			const page = await this.#connection.request("/poll", { ...body, cursor }, { signal });
			for (const gap of page.gaps ?? []) await this.#reportGap(gap);
			for (const record of page.records) messages.push(new Message(this.#topic, record));
			if (!page.snapshot) {
				this.#cursor = page.cursor;
				return messages;
			}
			if (page.cursor === cursor) await sleep(PAUSE_MS, signal);
			cursor = page.cursor;
		}
	}

	/** Disconnects. A loop that waits for a message ends without an error. */
	close() {
		this.#isClosed = true;
		this.#ended.abort();
	}

	/** @returns {Promise<IteratorResult<SubscriptionMessage, void>>} */
	async next() {
		const { timeoutMs = Infinity } = this.#options;
		const expire = () => this.#ended.abort(new TimeoutError("timeout", `no message arrived within ${timeoutMs} ms`));
		const timer = timeoutMs > TIMER_MAX_MS ? undefined : setTimeout(expire, timeoutMs);
		try {
			return await this.#messages.next();
		} catch (error) {
			if (this.#isClosed) return { done: true, value: undefined };
			this.close();
			throw error;
		} finally {
			clearTimeout(timer);
		}
	}

	/** @returns {Promise<IteratorResult<SubscriptionMessage, void>>} */
	async return() {
		this.close();
		return { done: true, value: undefined };
	}

	[Symbol.asyncIterator]() {
		return this;
	}

	/** @returns {AsyncGenerator<SubscriptionMessage, void>} */
	async *#read() {
		const { signal } = this.#ended;
		for (;;) {
			const link = this.#link ?? (await this.#connect(true));
			const first = this.#cursor;

			// With many partitions, only the last frame of a burst has a cursor. The others wait for it, so that a
			// reconnect repeats none.
			/** @type {Frame[]} */
			let burst = [];
			for await (const frames of watchLink(this.#connection, link)) {
				for (const frame of frames) {
					burst.push(frame);
					if (!frame.cursor) continue;
					for (const { record, gap, cursor } of burst) {
						signal.throwIfAborted();
						if (gap) await this.#reportGap(gap);
						this.#cursor = cursor ?? this.#cursor;
						if (record) yield Object.assign(new Message(this.#topic, record), { cursor: this.#cursor });
					}
					burst = [];
				}
			}
			this.#link = undefined;
			if (link.isBrief || this.#cursor === first) await sleep(RECONNECT_PAUSE_MS * (0.5 + Math.random()), signal);
		}
	}

	/** @param {Gap} gap */
	#reportGap(gap) {
		return reportGap(this.#connection, { ...gap, topic: gap.topic ?? this.#topic }, this.#options.onGap);
	}

	/** Finds the end of the topics. A partition without a leader has no known end, and could skip messages. */
	async #findEnd() {
		const connection = this.#connection;
		const { signal } = this.#ended;
		const body = { ...this.#parameters(), topic: this.#topic, timeout_ms: 0, max: 1 };
		const deadline = performance.now() + connection.retryForMs;
		for (;;) {
			const { cursor, unavailable = [] } = await connection.request("/poll", body, { signal });
			if (unavailable.length === 0) {
				this.#cursor = cursor;
				return;
			}
			if (performance.now() > deadline) throw new UnavailableError("leader_unavailable", unavailable[0].reason);
			await sleep(PAUSE_MS, signal);
		}
	}

	/** @param {boolean} persistent */
	async #connect(persistent) {
		const { signal } = this.#ended;
		const connection = this.#connection;
		this.#link = await connection.retry({ signal, persistent }, async (target) => {
			const request = { topic: this.#topic, position: this.#position(), filter: this.#filter(), signal };
			const link = await openLink(connection, target, request);
			this.#cursor = link.start;
			return link;
		});
		return this.#link;
	}

	#parameters() {
		return { ...this.#position(), ...this.#filter() };
	}

	#position() {
		return this.#cursor ? { cursor: this.#cursor } : { from: startText(this.#options.start) };
	}

	#filter() {
		return { key: this.#options.key, key_prefix: this.#options.keyPrefix };
	}
}

/** @param {string | number | Date | undefined} start */
export const startText = (start) => (start instanceof Date ? start.toISOString() : start?.toString());
