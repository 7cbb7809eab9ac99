// Publishes single messages. In leader mode, an id makes the retries safe. In a gossip topic, a stalled node would give its
// copy a late timestamp, and so undo the next value of its key. There the message becomes a numbered batch, which has its
// own time. A batch cannot carry the caller's id or a delay, so the first retries of such a message stay with one node.

import { encodeMessage } from "./batch.js";
import { UnavailableError } from "./errors.js";
import { randomId, toWire } from "./message.js";
import { unlessAborted } from "./signals.js";
import { Writer } from "./writer.js";

/** @import { Connection } from "./connection.js" */
/** @import { PublishOptions, Receipt } from "./index.js" */

/** The topics whose mode a client remembers. */
const TOPICS_MAX = 1000;
/** The concurrent publishes to one gossip topic. Each needs a producer id, which the nodes must remember. */
const WRITERS_MAX = 16;

export class Publisher {
	#connection;
	/** The writers of each gossip topic, and nothing for other topics. @type {Map<string, Promise<WriterPool | undefined | "cancelled">>} */
	#pools = new Map();

	/** @param {Connection} connection */
	constructor(connection) {
		this.#connection = connection;
	}

	/** @param {string} topic @param {unknown} value @param {PublishOptions} options @returns {Promise<Receipt>} */
	async publish(topic, value, options) {
		const { id, delayMs, signal } = options;
		signal?.throwIfAborted();
		// Both forms are made before the first await, after which the caller may change the value.
		const body = { ...toWire(topic, value, options), id: id ?? randomId(), delay_ms: delayMs };
		const message = id === undefined && delayMs === undefined && encodeMessage(value, options);
		const pool = await this.#poolOf(topic, signal);
		const receipt = await (pool && message
			? pool.use((writer) => writer.write([message], signal))
			: this.#post(body, Boolean(pool) && this.#connection.servers.length > 1, signal));
		if (receipt.mode && (receipt.mode === "gossip") !== Boolean(pool)) this.#pools.delete(topic);
		return receipt;
	}

	/** @param {object} body @param {boolean} sticky @param {AbortSignal} [signal] */
	async #post(body, sticky, signal) {
		// `fetch` does not reveal whether a failed request was sent, so a node that is down is passed over first.
		if (sticky) await this.#connection.request("/whoami", undefined, { signal });
		return this.#connection.request("/publish", body, { signal, sticky });
	}

	/** Concurrent publishes share one request for the mode. @param {string} topic @param {AbortSignal} [signal] */
	async #poolOf(topic, signal) {
		for (;;) {
			const pool = await unlessAborted(this.#pools.get(topic) ?? this.#findMode(topic, signal), signal);
			if (pool !== "cancelled") return pool;
		}
	}

	/** @param {string} topic @param {AbortSignal} [signal] */
	#findMode(topic, signal) {
		const create = () => new Writer(this.#connection, topic);
		const first = create();
		const pool = first.register(signal).then(
			(session) => (session.topic.mode === "gossip" ? new WriterPool(first, create) : undefined),
			(error) => {
				this.#pools.delete(topic);
				if (signal?.aborted) return /** @type {const} */ ("cancelled");
				// After a refusal, the publish reports its own.
				if (error instanceof UnavailableError) throw error;
				return undefined;
			},
		);
		if (this.#pools.size >= TOPICS_MAX) this.#pools.clear();
		this.#pools.set(topic, pool);
		return pool;
	}
}

class WriterPool {
	#idle;
	/** @type {((writer: Writer) => void)[]} */
	#waiting = [];

	/** The last writer is used first, and the others register only when needed. @param {Writer} first @param {() => Writer} create */
	constructor(first, create) {
		this.#idle = [...Array.from({ length: WRITERS_MAX - 1 }, create), first];
	}

	/** @template T @param {(writer: Writer) => Promise<T>} task */
	async use(task) {
		/** @type {Writer} */
		const writer = this.#idle.pop() ?? (await new Promise((resolve) => this.#waiting.push(resolve)));
		try {
			return await task(writer);
		} finally {
			const next = this.#waiting.shift();
			if (next) next(writer);
			else this.#idle.push(writer);
		}
	}
}
