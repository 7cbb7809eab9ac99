import { checkOptions, randomId, toWire } from "./message.js";

/** @import { Connection } from "./connection.js" */
/** @import { Message, MessageOptions } from "./message.js" */
/**
 * The hooks through which a transaction acknowledges or commits a message of a worker or consumer.
 * @typedef {object} Input
 * @property {{group: string, lease: string}} [ack]
 * @property {() => Promise<{group: string, from: string, cursor: string}>} [prepareCommit]
 * @property {() => void} onCommitted
 * @property {(error: unknown) => void} [onFailed]
 */

/**
 * The messages that handlers have received.
 * @type {WeakMap<Message, Input>}
 */
export const inputs = new WeakMap();

/** Collects messages and their input. All of it takes effect, or nothing. */
export class Transaction {
	/** @type {object[]} */
	#messages = [];
	/** @type {Set<Input>} */
	#inputs = new Set();
	#isOpen = true;

	/**
	 * Runs `body`, and sends what it has collected.
	 * @param {Connection} connection
	 * @param {(transaction: Transaction) => unknown} body
	 * @param {{id?: string, signal?: AbortSignal}} options
	 * @returns {Promise<import("./index.js").Receipt[]>}
	 */
	static async run(connection, body, { id = randomId(), signal }) {
		const transaction = new Transaction();
		try {
			await body(transaction);
		} finally {
			transaction.#isOpen = false;
		}

		const finished = [...transaction.#inputs];
		if (finished.length === 0 && transaction.#messages.length === 0) return [];

		const leases = finished.flatMap((it) => it.ack?.lease ?? []);
		const ack = finished[0]?.ack && { group: finished[0].ack.group, leases };
		try {
			const commit = await finished[0]?.prepareCommit?.();
			const request = { id, messages: transaction.#messages, ack, commit };
			const { receipts } = await connection.request("/transactions", request, { signal });

			for (const input of finished) {
				input.onCommitted();
			}
			return receipts;
		} catch (error) {
			finished[0]?.onFailed?.(error);
			throw error;
		}
	}

	/**
	 * @param {string} topic
	 * @param {unknown} value
	 * @param {MessageOptions} [options]
	 */
	publish(topic, value, options = {}) {
		this.#checkOpen();
		checkOptions(options, "key headers");
		this.#messages.push(toWire(topic, value, options));
	}

	/**
	 * Acknowledges a job that `work` has passed to its handler.
	 * @param {Message} job
	 */
	ack(job) {
		const input = inputs.get(job);
		if (!input?.ack) throw new TypeError("ack() takes a job of work()");
		this.#add(input);
	}

	/**
	 * Commits a message that `consume` has passed to its handler.
	 * @param {Message} message
	 */
	commit(message) {
		const input = inputs.get(message);
		if (!input?.prepareCommit)
			throw new TypeError("commit() takes a message of consume(), or the last of a batch, on a single topic");
		this.#add(input);
	}

	/** @param {Input} input */
	#add(input) {
		this.#checkOpen();

		const [first = input] = this.#inputs;
		const isSameQueue = input.ack && first.ack?.group === input.ack.group;
		if (first !== input && !isSameQueue) {
			throw new TypeError("a transaction finishes one message of a group, or jobs of one queue");
		}
		this.#inputs.add(input);
	}

	#checkOpen() {
		if (!this.#isOpen) throw new TypeError("the transaction has ended: await everything in its function");
	}
}
