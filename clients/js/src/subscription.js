// Follows topics from a cursor, and reconnects at that cursor after any failure.

import { IN_BROWSER, noResponse, topicPath, unreachable } from "./connection.js";
import { TimeoutError, UnavailableError, hasCode } from "./errors.js";
import { Message } from "./message.js";
import { PAUSE_MS, reportGap, reserveSlot } from "./polling.js";
import { TIMER_MAX_MS, childOf, onAbort, repeat, sleep } from "./signals.js";
import { openSocket, readEvents } from "./streams.js";

/** @import { Connection, Target } from "./connection.js" */
/** @import { Gap } from "./message.js" */
/** @import { Frame, Frames } from "./streams.js" */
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
/** @typedef {{server: string, frames: Frames, controller: AbortController, isBrief: boolean}} Link */

/** The silence after which a reader checks that its node responds. Pages cannot see the pings of a WebSocket. */
const PROBE_AFTER_MS = 5000;
/** The silence after which a connection counts as broken although its node responds: three missed heartbeats. */
const SILENCE_MAX_MS = 50_000;
/** The time after which a reader with unavailable partitions tries another node, in case its own is isolated. */
const UNAVAILABLE_MAX_MS = 5000;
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
			for await (const frames of this.#watch(link)) {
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

	/**
	 * Yields the frames of a link until it fails. If the cause persists, the next connection throws it.
	 * @param {Link} link
	 */
	async *#watch({ server, frames, controller, isBrief }) {
		const connection = this.#connection;
		const canFailOver = connection.servers.length > 1;
		const failOver = () => {
			connection.avoid(server);
			controller.abort();
		};

		let waitingSince = Infinity;
		const silentMs = () => performance.now() - waitingSince;
		const intervalMs = isBrief ? PAUSE_MS : Math.min(PROBE_AFTER_MS, connection.timeoutMs);
		const stopProbing = repeat(intervalMs, async () => {
			if (silentMs() < intervalMs / 2) return;
			if (isBrief || silentMs() > SILENCE_MAX_MS) {
				controller.abort();
				return;
			}
			if (!canFailOver) return;
			// A frame may arrive during the probe, which shows that the node is alive.
			const since = waitingSince;
			const responds = await connection.responds(server, connection.timeoutMs);
			if (!responds && since === waitingSince) failOver();
		});

		/** @type {ReturnType<typeof setTimeout> | undefined} */
		let isolation;
		onAbort(controller.signal, () => {
			void stopProbing();
			clearTimeout(isolation);
		});

		try {
			const began = performance.now();
			waitingSince = began;
			for await (const received of frames) {
				waitingSince = Infinity;
				const unavailable = received.findLast((it) => it.unavailable)?.unavailable;
				if (unavailable) clearTimeout(isolation);
				const suspectsIsolation = unavailable?.length && canFailOver && !controller.signal.aborted;
				if (suspectsIsolation) isolation = setTimeout(failOver, UNAVAILABLE_MAX_MS);

				yield received;
				const error = received.find((it) => it.error)?.error;
				if (error) {
					this.#onStreamError(server, error);
					return;
				}
				waitingSince = performance.now();
				const hasUsedItsTurn = isBrief && waitingSince - began > PAUSE_MS;
				if (hasUsedItsTurn && received.at(-1)?.cursor) return;
			}
		} catch (error) {
			if (!hasCode(error, "unreachable")) throw error;
		} finally {
			controller.abort();
		}
	}

	/**
	 * Handles the error that ends a stream. Another node may be able to continue it, for example if a disk is damaged.
	 * @param {string} server
	 * @param {NonNullable<Frame["error"]>} error
	 */
	#onStreamError(server, { code, message }) {
		if (code === "not_authenticated" || code === "not_authorized") return;
		this.#connection.avoid(server);
		this.#connection.onError(new UnavailableError(code, message));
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
		this.#link = await this.#connection.retry({ signal, persistent }, (target) => this.#openLink(target));
		return this.#link;
	}

	/**
	 * Opens an event stream, which reports its errors and its start. A page then moves to a WebSocket, which is exempt
	 * from the browser's limit of connections. If it cannot, and has no free slot, it reconnects at intervals.
	 * @param {Target} target
	 * @returns {Promise<Link>}
	 */
	async #openLink(target) {
		const connection = this.#connection;
		const { server } = target;
		const controller = childOf(this.#ended.signal);
		const timer = setTimeout(() => controller.abort(noResponse(server, connection.timeoutMs)), connection.timeoutMs);
		try {
			const body = JSON.stringify(this.#parameters());
			const response = await connection.fetch(target, topicPath(this.#topic, "stream"), body, controller.signal);
			const events = readEvents(response, server);
			/** @type {Frame[]} */
			const first = [];
			while (!first[0]?.cursor) {
				const { done, value } = await events.next();
				if (done) throw unreachable(server, new Error("the stream ended before its first event"));
				first.push(...value);
			}
			clearTimeout(timer);
			this.#cursor = first[0].cursor;

			const socketLink = IN_BROWSER && (await this.#openSocketLink(target));
			if (socketLink) {
				controller.abort();
				return socketLink;
			}

			const release = reserveSlot();
			if (release) onAbort(controller.signal, release);
			return { server, frames: prepend(first, events), controller, isBrief: !release };
		} catch (error) {
			controller.abort();
			throw error;
		} finally {
			clearTimeout(timer);
		}
	}

	/**
	 * @param {Target} target
	 * @returns {Promise<Link | undefined>}
	 */
	async #openSocketLink(target) {
		const controller = childOf(this.#ended.signal);
		const timer = setTimeout(() => controller.abort(), this.#connection.timeoutMs);
		const frames = await openSocket(target, this.#topic, this.#parameters(), controller.signal).catch(() => undefined);
		clearTimeout(timer);
		if (!frames) controller.abort();
		return frames && { server: target.server, frames, controller, isBrief: false };
	}

	#parameters() {
		const { start, key, keyPrefix } = this.#options;
		const position = this.#cursor ? { cursor: this.#cursor } : { from: startText(start) };
		return { ...position, key, key_prefix: keyPrefix };
	}
}

/** @param {string | number | Date | undefined} start */
export const startText = (start) => (start instanceof Date ? start.toISOString() : start?.toString());

/**
 * @param {Frame[]} first
 * @param {Frames} rest
 * @returns {Frames}
 */
async function* prepend(first, rest) {
	yield first;
	yield* rest;
}
