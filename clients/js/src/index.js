// The client of Hark for Node and browsers. The manual is docs/javascript.md.

import { Connection } from "./connection.js";
import { Consumer } from "./consumer.js";
import { checkUntil } from "./ends.js";
import { last, publishIf } from "./keys.js";
import { Lifecycle } from "./lifecycle.js";
import { Message, checkOptions, randomId, toWire } from "./message.js";
import { Producer } from "./producer.js";
import { RETRY_DELAY_MS, replying, request } from "./replies.js";
import { Subscription } from "./subscription.js";
import { createTopic } from "./topics.js";
import { traced } from "./tracing.js";
import { Transaction } from "./transaction.js";
import { Reject, work } from "./worker.js";

export {
	AuthError,
	ConflictError,
	HarkError,
	InvalidError,
	NotFoundError,
	TimeoutError,
	UnavailableError,
} from "./errors.js";
export { Message, Producer, Reject, Subscription, Transaction };

/** @typedef {import("./connection.js").ConnectionOptions & import("./login.js").LoginOptions} HarkOptions */
/** @typedef {import("./consumer.js").ConsumeOptions} ConsumeOptions */
/** @typedef {import("./errors.js").ErrorCode} ErrorCode */
/** @typedef {import("./keys.js").ConditionalReceipt} ConditionalReceipt */
/** @typedef {import("./keys.js").LastOptions} LastOptions */
/** @typedef {import("./keys.js").PublishIfOptions} PublishIfOptions */
/** @typedef {import("./message.js").Gap} Gap */
/** @typedef {import("./message.js").MessageOptions} MessageOptions */
/** @typedef {import("./subscription.js").SubscribeOptions} SubscribeOptions */
/** @typedef {import("./subscription.js").SubscriptionMessage} SubscriptionMessage */
/** @typedef {import("./topics.js").TopicOptions} TopicOptions */
/** @typedef {import("./worker.js").Job} Job */
/** @typedef {import("./worker.js").WorkOptions} WorkOptions */
/** @typedef {MessageOptions & {id?: string, delayMs?: number, signal?: AbortSignal}} PublishOptions */
/**
 * The confirmation that a message is on disk.
 * @typedef {object} Receipt
 * @property {string} topic
 * @property {number} copies The number of disks that hold the message.
 * @property {number} [partition] Absent for a delayed message, like `offset` and `timestamp`.
 * @property {number} [offset]
 * @property {number} [timestamp]
 * @property {boolean} [duplicate] True if an earlier request had stored the message.
 * @property {string} [version] The version of a message with a key, for `publishIf`. Absent in a transaction.
 * @property {string} [id] The id of a delayed message.
 * @property {number} [deliver_at] The time at which a delayed message is due.
 */

/** A client of one cluster. It connects on demand, and needs no closing. */
export class Hark {
	#connection;
	#lifecycle = new Lifecycle();

	/**
	 * @param {string | string[]} [servers] Addresses or URLs, separated by commas. By default `HARK_SERVER`, or `localhost:7070`.
	 * @param {HarkOptions} [options] `token` may be a function, which is called again when its token expires or is refused.
	 */
	constructor(servers, options = {}) {
		const areServersValid = servers == null || typeof servers === "string" || Array.isArray(servers);
		if (!areServersValid) {
			throw new TypeError(
				"the servers come first, as a string or a list: new Hark(undefined, options) keeps the default",
			);
		}
		checkOptions(options, "token user password timeoutMs retryForMs onError onDisconnect onReconnect");

		const environment = Reflect.get(globalThis, "process")?.env ?? {};
		const hasLogin = options.token !== undefined || options.user !== undefined;
		const { HARK_SERVER, HARK_TOKEN, HARK_USER, HARK_PASSWORD } = environment;
		const login = HARK_TOKEN ? { token: HARK_TOKEN } : HARK_USER && { user: HARK_USER, password: HARK_PASSWORD };

		this.#connection = new Connection(servers ?? (HARK_SERVER || "localhost:7070"), {
			...options,
			...(!hasLogin && login),
		});
	}

	/**
	 * Publishes one message, and returns when it is on disk. Retries store it once. With `id`, so do further calls within five minutes.
	 * @param {string} topic
	 * @param {unknown} value Bytes, a string, `null` to delete the key, or any other value as JSON.
	 * @param {PublishOptions} [options]
	 * @returns {Promise<Receipt>}
	 */
	async publish(topic, value, options = {}) {
		checkOptions(options, "key headers id delayMs signal");
		const { id, delayMs, signal } = options;
		const body = { ...toWire(topic, value, options), id: id ?? randomId(), delay_ms: delayMs && Math.ceil(delayMs) };
		return this.#open().request("/publish", body, { signal });
	}

	/**
	 * Publishes all values if the key's newest message has `version`. Otherwise it publishes none, and throws `ConflictError`.
	 * @param {string} topic
	 * @param {unknown[]} values
	 * @param {PublishIfOptions} options
	 * @returns {Promise<ConditionalReceipt>}
	 */
	async publishIf(topic, values, options) {
		return publishIf(this.#open(), topic, values, options);
	}

	/**
	 * Returns a producer, which publishes many messages in batches.
	 * @param {string} topic
	 * @param {{signal?: AbortSignal}} [options]
	 */
	producer(topic, { signal } = {}) {
		return new Producer(this.#open(), this.#lifecycle, topic, signal);
	}

	/**
	 * Creates a topic, and returns `true`. If it exists, returns `false` and leaves it as it is.
	 * @param {string} name
	 * @param {TopicOptions} [options]
	 * @returns {Promise<boolean>}
	 */
	async createTopic(name, options = {}) {
		return createTopic(this.#open(), name, options);
	}

	/**
	 * Follows topics or patterns. The subscription gets every message that is published after this call has returned.
	 * @param {string | string[]} topics
	 * @param {SubscribeOptions} [options]
	 * @returns {Promise<Subscription>}
	 */
	async subscribe(topics, options = {}) {
		checkOptions(options, "start until cursor key keyPrefix timeoutMs onGap signal");
		checkUntil(options.until);
		return Subscription.open(this.#open(), [topics].flat().join(), options, this.#lifecycle.closed);
	}

	/**
	 * Runs `handler` on this member's share of a group's messages, one at a time, and commits those for which it has
	 * returned. An exception leaves the group, and is thrown again.
	 * @param {string | string[]} topics
	 * @param {string} group
	 * @param {(message: Message) => unknown} handler
	 * @param {ConsumeOptions} [options]
	 */
	async consume(topics, group, handler, options = {}) {
		checkHandler(handler);
		const handle = traced(group, handler);
		await this.#consume(topics, group, ([message]) => message && handle(message), options);
	}

	/**
	 * Like `consume`, but passes the handler up to `maxSize` (500) messages at once, and commits all of them or none.
	 * @param {string | string[]} topics
	 * @param {string} group
	 * @param {(messages: Message[]) => unknown} handler
	 * @param {ConsumeOptions & {maxSize?: number}} [options]
	 */
	async consumeBatches(topics, group, handler, { maxSize = 500, ...options } = {}) {
		checkHandler(handler);
		if (!Number.isInteger(maxSize) || maxSize < 1) throw new TypeError("maxSize must be a positive integer");
		await this.#consume(topics, group, traced(group, handler), options, maxSize);
	}

	/**
	 * Runs `handler` on the jobs of a queue. A job is done when the handler returns, and is retried if it throws anything but `Reject`.
	 * @param {string} topic
	 * @param {string} queue
	 * @param {(job: Job) => unknown} handler
	 * @param {WorkOptions} [options]
	 */
	async work(topic, queue, handler, options = {}) {
		checkHandler(handler);
		await this.#work(topic, queue, handler, options);
	}

	/**
	 * Sends a request to the programs that `respond` on the topic, and returns the reply, all within `timeoutMs` (30 seconds).
	 * @param {string} topic
	 * @param {unknown} value
	 * @param {{headers?: MessageOptions["headers"], timeoutMs?: number, signal?: AbortSignal}} [options]
	 * @returns {Promise<Message>}
	 */
	async request(topic, value, options = {}) {
		return request(this, this.#open(), topic, value, options);
	}

	/**
	 * Works on the topic's requests, and replies with the handler's result. The caller gets the error instead if the handler
	 * throws `Reject`, fails three times, or its result cannot be published.
	 * @param {string} topic
	 * @param {(job: Job) => unknown} handler
	 * @param {WorkOptions} [options]
	 */
	async respond(topic, handler, options = {}) {
		checkHandler(handler);
		await this.#work(
			topic,
			`${topic}.responders`,
			replying(this, this.#connection, topic, handler),
			options,
			RETRY_DELAY_MS,
		);
	}

	/**
	 * Returns the newest message of a topic or of a key. Returns `null` if there is none, or it is a tombstone.
	 * @param {string} topic
	 * @param {LastOptions} [options]
	 * @returns {Promise<Message | null>}
	 */
	async last(topic, options = {}) {
		return last(this.#open(), topic, options);
	}

	/**
	 * Publishes the messages that `body` adds, and finishes their input, all or nothing. If `body` throws, nothing is sent.
	 * @param {(transaction: Transaction) => unknown} body
	 * @param {{id?: string, signal?: AbortSignal}} [options]
	 * @returns {Promise<Receipt[]>}
	 */
	async transaction(body, options = {}) {
		return Transaction.run(this.#open(), body, options);
	}

	/**
	 * Stops the readers, waits for them, and flushes the producers. Running handlers can still use the client, but later calls
	 * throw. A handler must not await this, because it would wait for itself.
	 */
	async close() {
		this.#lifecycle.close();
		await this.#lifecycle.untilReadersEnd(this.#connection.retryForMs);
		await Producer.flushAll(this.#connection);
	}

	#open() {
		this.#lifecycle.checkOpen();
		return this.#connection;
	}

	/**
	 * @param {string | string[]} topics
	 * @param {string} group
	 * @param {(messages: Message[]) => unknown} handler
	 * @param {ConsumeOptions} options
	 * @param {number} [batchSize]
	 */
	async #consume(topics, group, handler, options, batchSize) {
		checkOptions(options, "start until sessionTimeoutMs onGap signal");
		checkUntil(options.until);

		await this.#lifecycle.intake(options.signal, (signal) => {
			const consumer = new Consumer(this.#connection, [topics].flat().join(), group, { ...options, signal }, batchSize);
			return consumer.run(this.#lifecycle.counted(handler));
		});
	}

	/**
	 * @param {string} topic
	 * @param {string} queue
	 * @param {(job: Job) => unknown} handler
	 * @param {WorkOptions} options
	 * @param {number} [retryDelayMs]
	 */
	async #work(topic, queue, handler, options, retryDelayMs) {
		checkOptions(options, "concurrency leaseMs until onGap signal");
		checkUntil(options.until);

		const handle = this.#lifecycle.counted(traced(queue, handler));
		await this.#lifecycle.intake(options.signal, (signal) =>
			work(this.#connection, topic, queue, handle, { ...options, retryDelayMs, signal }),
		);
	}
}

/**
 * Checks the handler up front, because a worker would otherwise use up the attempts of every job.
 * @param {unknown} handler
 */
function checkHandler(handler) {
	if (typeof handler !== "function") throw new TypeError("the handler must be a function, and precede the options");
}
