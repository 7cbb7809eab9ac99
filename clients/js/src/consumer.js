// A member of a consumer group. Hark commits whole responses, so the member sizes them to about a second of work.

import { fetchEnd, hasFinished, namingTopics, topicsIn } from "./ends.js";
import { ConflictError, UnavailableError, hasCode } from "./errors.js";
import { Message, randomId } from "./message.js";
import { longPoll, reportGap } from "./polling.js";
import { repeat } from "./signals.js";
import { startText } from "./subscription.js";
import { inputs } from "./transaction.js";

/** @import { Connection } from "./connection.js" */
/** @import { TopicEnd } from "./ends.js" */
/** @import { Gap, WireRecord } from "./message.js" */
/**
 * @typedef {object} ConsumeOptions
 * @property {string | number | Date} [start] The start in partitions without a commit; `"earliest"` by default.
 * @property {"end"} [until] Returns once the group has handled the messages that existed at the start.
 * @property {number} [sessionTimeoutMs] The silence after which others take over the partitions; 10 seconds by default.
 * @property {(gap: Gap) => unknown} [onGap] Gets the offsets that were deleted or damaged before they were read.
 * @property {AbortSignal} [signal] Stops after the current message. The call then commits, leaves the group, and returns.
 */
/** @typedef {{records: WireRecord[], gaps?: Gap[], cursor: string, from?: string, generation?: number}} Page */
/** @typedef {(messages: Message[]) => unknown} Handler */

const BATCH_MS = 1000;
const BATCH_RECORDS_MAX = 500;

/**
 * Returns whether the member's view of the group is stale: its membership, assignment or committed position.
 * @param {unknown} error
 */
const isOutdated = (error) => hasCode(error, "rebalanced", "not_a_member", "commit_conflict");

export class Consumer {
	#connection;
	#topic;
	#options;
	#member;
	#session;
	#batchSize;
	#max;
	/**
	 * The end of the handled messages, which the next poll commits.
	 * @type {string | undefined}
	 */
	#cursor;
	/**
	 * The last handled message in each partition of an unfinished response.
	 * @type {Map<string, Message>}
	 */
	#handled = new Map();
	/** True once the handler has used a transaction. That commits a whole response, so later polls ask for one message. */
	#usesTransactions = false;
	/** True if the rest of the response must be read again, from the group's commits. */
	#isLost = false;
	#heartbeat = Promise.resolve();

	/**
	 * @param {Connection} connection
	 * @param {string} topic
	 * @param {string} group
	 * @param {ConsumeOptions} options
	 * @param {number} [batchSize] Passes the handler whole responses of up to this many messages, instead of one message.
	 */
	constructor(connection, topic, group, options, batchSize) {
		this.#batchSize = batchSize;
		this.#max = batchSize ?? 1;
		this.#connection = connection;
		this.#topic = topic;
		this.#options = options;
		this.#member = { group, consumer: `js-${randomId().slice(0, 16)}` };
		this.#session = { ...this.#member, topic, session_timeout_ms: options.sessionTimeoutMs ?? 10_000 };
	}

	/** @param {Handler} handler */
	async run(handler) {
		const { signal, start, until } = this.#options;
		const ends = until === "end" ? await this.#fetchEnds() : undefined;
		if (ends?.size === 0) return;
		let persistent = false;

		try {
			while (!signal?.aborted) {
				try {
					const body = { ...this.#session, from: startText(start), cursor: this.#cursor, max: this.#max };
					const page = await longPoll(this.#connection, "/poll", body, { until: signal, persistent, isBrief: !!ends });
					persistent = true;

					// Before its first assignment, a group knows of no lag.
					if (ends && page?.generation > 0 && (await hasFinished(this.#connection, this.#member.group, ends, signal)))
						return;
					if (page) await this.#handlePage(page, handler);
				} catch (error) {
					if (!isOutdated(error)) throw error;
					this.#cursor = undefined;
				}

				await this.#commitHandled();
			}
		} finally {
			await this.#commitHandled();
			if (this.#cursor) await this.#tryRequest("/commit", { ...this.#member, cursor: this.#cursor });
			// The session ends by itself if this fails.
			await this.#connection.request("/unsubscribe", this.#member, { retryForMs: BATCH_MS }).catch(() => {});
		}
	}

	async #fetchEnds() {
		const { signal } = this.#options;
		const polled = await this.#connection.request("/poll", { ...namingTopics(this.#topic), max: 1 }, { signal });
		/** @type {Map<string, TopicEnd>} */
		const ends = new Map();
		for (const topic of topicsIn(this.#topic, polled)) {
			const end = await fetchEnd(this.#connection, topic, signal);
			if (end) ends.set(topic, end);
		}
		return ends;
	}

	/**
	 * @param {Page} page
	 * @param {Handler} handler
	 */
	async #handlePage(page, handler) {
		const { signal, onGap } = this.#options;
		const committed = page.from ?? this.#cursor;
		const began = performance.now();
		this.#cursor = undefined;
		this.#isLost = false;
		let isCommitted = false;

		const stopHeartbeats = repeat(this.#session.session_timeout_ms / 4, (cancelled) => {
			this.#heartbeat = this.#sendHeartbeat(committed, cancelled);
			return this.#heartbeat;
		});

		try {
			for (const gap of page.gaps ?? []) {
				await reportGap(this.#connection, { ...gap, topic: gap.topic ?? this.#topic }, onGap);
			}

			const messages = page.records.map((it) => new Message(this.#topic, it));
			const size = this.#batchSize ?? 1;
			for (let done = 0; done < messages.length; done += size) {
				if (signal?.aborted || this.#isLost) return;
				// The handler has become slower. The next poll fetches the rest again, if this member still has it.
				if (done > 0 && performance.now() - began > 2 * BATCH_MS) return this.#resize(done, began);

				const part = messages.slice(done, done + size);
				const outcome = await this.#handleMessages(page, part, handler);
				if (outcome === "failed") return;
				isCommitted = outcome === "committed";
				for (const it of part) this.#handled.set(`${it.topic}/${it.partition}`, it);
			}
		} finally {
			await stopHeartbeats();
		}

		this.#handled.clear();
		if (!isCommitted) this.#cursor = page.cursor;
		this.#resize(page.records.length, began);
	}

	/**
	 * Sizes the next response to about `BATCH_MS` of work, and lets it grow at most fourfold.
	 * @param {number} count
	 * @param {number} began
	 */
	#resize(count, began) {
		if (count === 0 || this.#usesTransactions || this.#batchSize) return;
		const fitting = Math.ceil((count * BATCH_MS) / (performance.now() - began + 1));
		this.#max = Math.min(fitting, 4 * this.#max, BATCH_RECORDS_MAX);
	}

	/**
	 * Returns the outcome of the handler's transaction, if any. After a failed one the message is read again, whether or
	 * not the handler has caught the error.
	 * @param {Page} page
	 * @param {Message[]} messages
	 * @param {Handler} handler
	 */
	async #handleMessages({ records, from, cursor }, messages, handler) {
		let outcome = /** @type {"committed" | "failed" | undefined} */ (undefined);

		const last = messages.at(-1);
		if (from && last) {
			inputs.set(last, {
				prepareCommit: async () => {
					this.#usesTransactions = true;
					this.#max = this.#batchSize ?? 1;
					await this.#heartbeat;
					if (records.length > messages.length)
						throw new ConflictError("commit_conflict", "the message is delivered again, alone");
					return { group: this.#member.group, from, cursor };
				},
				onCommitted: () => {
					outcome = "committed";
				},
				onFailed: (error) => {
					if (isOutdated(error) || error instanceof UnavailableError) outcome = "failed";
				},
			});
		}

		try {
			await handler(messages);
		} catch (error) {
			if (outcome !== "failed") throw error;
			if (!isOutdated(error)) this.#connection.onError(error);
		}
		return outcome;
	}

	/**
	 * Repeats the last commit, which also keeps the partitions through a rebalance. That would undo a transaction's
	 * commit, so a member with transactions only renews its session.
	 * @param {string | undefined} cursor
	 * @param {AbortSignal} until
	 */
	async #sendHeartbeat(cursor, until) {
		const options = {
			until,
			timeoutMs: Math.min(this.#connection.timeoutMs, Math.max(1000, this.#session.session_timeout_ms / 4)),
		};

		try {
			if (cursor && !this.#usesTransactions) {
				await this.#connection.request("/commit", { ...this.#member, cursor }, options);
			} else {
				await this.#connection.request("/subscribe", this.#session, options);
			}
		} catch (error) {
			// If the cause persists, the next poll reports it.
			this.#isLost ||= isOutdated(error);
		}
	}

	/** Commits the handled part of an unfinished response. Reading a message again, alone, yields the cursor after it. */
	async #commitHandled() {
		const handled = [...this.#handled.values()];
		this.#handled.clear();

		for (const { topic, partition, offset } of handled) {
			const read = { topic, partition: `${partition}`, from: `${offset}`, max: 1, timeout_ms: 0 };
			/** @type {Page | undefined} */
			const page = await this.#tryRequest("/poll", read);
			if (page?.records[0]?.offset !== offset) return;

			if (!(await this.#tryRequest("/commit", { ...this.#member, cursor: page.cursor }))) return;
		}
	}

	/**
	 * Sends a request and reports its error instead of throwing it. A failure only causes redelivery.
	 * @param {string} path
	 * @param {object} body
	 */
	#tryRequest(path, body) {
		const connection = this.#connection;
		const options = { retryForMs: Math.min(connection.retryForMs, this.#session.session_timeout_ms) };
		return connection.request(path, body, options).catch((error) => {
			connection.onError(error);
		});
	}
}
