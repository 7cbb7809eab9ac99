// A member of a consumer group. Hark commits whole responses, so the member sizes them to about a second of work.

import { ConflictError, UnavailableError, hasCode } from "./errors.js";
import { Message, randomId } from "./message.js";
import { longPoll, reportGap } from "./polling.js";
import { repeat } from "./signals.js";
import { startText } from "./subscription.js";
import { inputs } from "./transaction.js";

/** @import { Connection } from "./connection.js" */
/** @import { Gap, WireRecord } from "./message.js" */
/**
 * @typedef {object} ConsumeOptions
 * @property {string | number | Date} [start] The start in partitions without a commit; `"earliest"` by default.
 * @property {number} [sessionTimeoutMs] The silence after which others take over the partitions; 10 seconds by default.
 * @property {(gap: Gap) => unknown} [onGap] Gets the offsets that were deleted or damaged before they were read.
 * @property {AbortSignal} [signal] Stops after the current message. The call then commits, leaves the group, and returns.
 */
/** @typedef {{records: WireRecord[], gaps?: Gap[], cursor: string, from?: string}} Page */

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
	#max = 1;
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
	 */
	constructor(connection, topic, group, options) {
		this.#connection = connection;
		this.#topic = topic;
		this.#options = options;
		this.#member = { group, consumer: `js-${randomId().slice(0, 16)}` };
		this.#session = { ...this.#member, topic, session_timeout_ms: options.sessionTimeoutMs ?? 10_000 };
	}

	/** @param {(message: Message) => unknown} handler */
	async run(handler) {
		const { signal, start } = this.#options;
		let persistent = false;

		try {
			while (!signal?.aborted) {
				try {
					const body = { ...this.#session, from: startText(start), cursor: this.#cursor, max: this.#max };
					const page = await longPoll(this.#connection, "/poll", body, { until: signal, persistent });
					persistent = true;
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

	/**
	 * @param {Page} page
	 * @param {(message: Message) => unknown} handler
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

			for (const record of page.records) {
				if (signal?.aborted || this.#isLost) return;
				const message = new Message(this.#topic, record);
				const outcome = await this.#handleMessage(page, message, handler);
				if (outcome === "failed") return;
				isCommitted = outcome === "committed";
				this.#handled.set(`${message.topic}/${message.partition}`, message);
			}
		} finally {
			await stopHeartbeats();
		}

		this.#handled.clear();
		if (!isCommitted) this.#cursor = page.cursor;

		// Size the next response to about `BATCH_MS` of work, and let it grow at most fourfold.
		if (page.records.length === 0 || this.#usesTransactions) return;
		const fitting = Math.ceil((page.records.length * BATCH_MS) / (performance.now() - began + 1));
		this.#max = Math.min(fitting, 4 * this.#max, BATCH_RECORDS_MAX);
	}

	/**
	 * Returns the outcome of the handler's transaction, if any. After a failed one the message is read again, whether or
	 * not the handler has caught the error.
	 * @param {Page} page
	 * @param {Message} message
	 * @param {(message: Message) => unknown} handler
	 */
	async #handleMessage({ records, from, cursor }, message, handler) {
		let outcome = /** @type {"committed" | "failed" | undefined} */ (undefined);

		if (from) {
			inputs.set(message, {
				prepareCommit: async () => {
					this.#usesTransactions = true;
					this.#max = 1;
					await this.#heartbeat;
					if (records.length > 1) throw new ConflictError("commit_conflict", "the message is delivered again, alone");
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
			await handler(message);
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
