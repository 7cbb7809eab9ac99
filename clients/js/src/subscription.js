// Follows topics from a cursor, and reconnects at that cursor after any failure.

import { ReadGoal, namingTopics, topicsIn } from "./ends.js";
import { TimeoutError, UnavailableError, clientClosed } from "./errors.js";
import { openLink, watchLink } from "./link.js";
import { Message, keyFields } from "./message.js";
import { PAUSE_MS, reportGap } from "./polling.js";
import { TIMER_MAX_MS, childOf, onAbort, sleep } from "./signals.js";

/** @import { Connection } from "./connection.js" */
/** @import { Link } from "./link.js" */
/** @import { Gap } from "./message.js" */
/** @import { Frame } from "./streams.js" */
/**
 * @typedef {object} SubscribeOptions
 * @property {string | number | Date} [start] `"latest"` (the default), `"earliest"`, `"last:50"`,
 *   `"last-per-key"`, an offset, an age such as `"1h"`, or a time.
 * @property {string | null} [cursor] The cursor of a message, to continue after it. It overrides `start`.
 * @property {"end"} [until] Ends at the present, instead of waiting for more.
 * @property {import("./message.js").Key} [key] Reads only the messages with this key.
 * @property {string} [keyPrefix] Reads only the messages whose key begins with this text.
 * @property {number} [timeoutMs] Throws a `TimeoutError` after waiting this long for a message.
 * @property {(gap: Gap) => unknown} [onGap] Gets the offsets that were deleted or damaged before they were read.
 * @property {AbortSignal} [signal] Ends the subscription, which throws the signal's reason.
 */
/** @typedef {{records: import("./message.js").WireRecord[], cursor: string}} Page */
/** @typedef {Message & {cursor: string}} SubscriptionMessage */

/** The shortest time between two connections, unless the first one delivered something. */
const RECONNECT_PAUSE_MS = 500;
const CATCH_UP_RECORDS = 1000;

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
	 * The records of a poll that have not been returned yet, and the position after them.
	 * @type {Page | undefined}
	 */
	#unread;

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
	 * @param {AbortSignal} [closed] Closes the subscription.
	 */
	static async open(connection, topic, options, closed) {
		const subscription = new Subscription(connection, topic, options);
		// Ending quietly before the end would pass for having read everything.
		const close = () => (options.until ? subscription.#ended.abort(clientClosed()) : subscription.close());
		onAbort(subscription.#ended.signal, onAbort(closed, close));

		try {
			if (!options.cursor && (options.start ?? "latest") === "latest") await subscription.#findEnd();
			const link = await subscription.#connect(false);
			if (link.isBrief || options.until) link.controller.abort();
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
	 * Returns all messages up to the present. With `"last-per-key"`, they are the state. Iterating continues after them.
	 * @returns {Promise<Message[]>}
	 */
	async snapshot() {
		// Only a poll reports how far it has read. The next iteration opens a new stream.
		this.#link?.controller.abort();
		this.#link = undefined;
		this.#messages = this.#read();

		// The position moves only at the end, so that a failed call loses nothing.
		const messages = [];
		let cursor = this.#cursor;
		for await (const page of this.#pagesUpToEnd()) {
			for (const record of page.records) messages.push(new Message(this.#topic, record));
			cursor = page.cursor;
		}
		this.#unread = undefined;
		this.#cursor = cursor;
		return messages;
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
			const next = await this.#messages.next();
			if (next.done) this.close();
			return next;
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
		yield* this.#options.until ? this.#readUpToEnd() : this.#follow();
	}

	/** @returns {AsyncGenerator<SubscriptionMessage, void>} */
	async *#readUpToEnd() {
		for await (const page of this.#pagesUpToEnd()) {
			this.#unread = page;
			for (let record; (record = page.records.shift());) {
				this.#ended.signal.throwIfAborted();
				// A poll has one cursor, which lies after all its records.
				if (page.records.length === 0) this.#cursor = page.cursor;
				yield Object.assign(new Message(this.#topic, record), { cursor: this.#cursor });
			}
			this.#unread = undefined;
			this.#cursor = page.cursor;
		}
	}

	/** @returns {AsyncGenerator<Page, void>} */
	async *#pagesUpToEnd() {
		const { signal } = this.#ended;
		const cursor = this.#unread?.cursor ?? this.#cursor;
		const body = { ...this.#filter(), ...namingTopics(this.#topic), cursor, max: CATCH_UP_RECORDS };
		if (this.#unread) yield this.#unread;

		/** @type {ReadGoal | undefined} */
		let goal;

		for (;;) {
			const page = await this.#connection.request("/poll", body, { signal });
			for (const gap of page.gaps ?? []) await this.#reportGap(gap);
			goal ??= new ReadGoal(
				this.#connection,
				topicsIn(this.#topic, page),
				signal,
				this.#options.start === "last-per-key",
			);
			const isLast = await goal.isReached(page);

			yield page;
			if (isLast) return;
			body.cursor = page.cursor;
		}
	}

	/** @returns {AsyncGenerator<SubscriptionMessage, void>} */
	async *#follow() {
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
		return { ...keyFields(this.#options.key), key_prefix: this.#options.keyPrefix };
	}
}

/** @param {string | number | Date | undefined} start */
export const startText = (start) => (start instanceof Date ? start.toISOString() : start?.toString());
