import { encodeMessage } from "./batch.js";
import { HarkError, InvalidError } from "./errors.js";
import { checkOptions } from "./message.js";
import { Writer } from "./writer.js";

/** @import { EncodedMessage } from "./batch.js" */
/** @import { Connection } from "./connection.js" */
/** @import { Lifecycle } from "./lifecycle.js" */

/** The size of unconfirmed messages at which `send` waits. */
const BUFFER_BYTES_MAX = 8 << 20;
/** The memory that a buffered message takes beyond its bytes. */
const MESSAGE_MEMORY_BYTES = 256;

/** Publishes many messages to one topic. Messages with the same key, or in the same partition, keep their order. */
export class Producer {
	/**
	 * The producers that have unconfirmed messages.
	 * @type {Set<Producer>}
	 */
	static #busy = new Set();

	#connection;
	#lifecycle;
	#topic;
	#writer;
	#signal;
	#isClosed = false;
	/**
	 * The unconfirmed messages, oldest first.
	 * @type {EncodedMessage[]}
	 */
	#queue = [];
	#bytes = 0;
	#accepted = 0;
	/**
	 * The round in progress. It never rejects.
	 * @type {Promise<void> | undefined}
	 */
	#round;
	/**
	 * The failure of the whole queue.
	 * @type {{error: unknown} | undefined}
	 */
	#failure;
	#isFailureReported = false;
	/** @type {{error: unknown, count: number} | undefined} */
	#refusals;
	#reportedRefusals = 0;
	#flushes = 0;

	/**
	 * @param {Connection} connection
	 * @param {Lifecycle} lifecycle
	 * @param {string} topic
	 * @param {AbortSignal} [signal]
	 */
	constructor(connection, lifecycle, topic, signal) {
		this.#connection = connection;
		this.#lifecycle = lifecycle;
		this.#topic = topic;
		this.#signal = signal;
		this.#writer = new Writer(connection, topic, (error) => {
			const count = (this.#refusals?.count ?? 0) + 1;
			const unreported = count - this.#reportedRefusals;
			if (unreported > 1 && error instanceof Error) error.message += ` (${unreported} messages were refused)`;
			this.#refusals = { error, count };
			this.#report(error);
		});
	}

	/**
	 * Flushes the producers of a client.
	 * @param {Connection} connection
	 * @internal
	 */
	static async flushAll(connection) {
		const flushes = [...Producer.#busy].filter((it) => it.#connection === connection).map((it) => it.flush());
		await Promise.allSettled(flushes);
		await Promise.all(flushes);
	}

	/**
	 * Adds a message to the buffer, and waits while that is full. A message that the topic refuses fails alone, in `flush`.
	 * After any other failure, this throws until `flush` has thrown too.
	 * @param {unknown} value Bytes, a string, `null` to delete the key, or any other value as JSON.
	 * @param {import("./message.js").MessageOptions} [options]
	 */
	async send(value, options = {}) {
		checkOptions(options, "key headers");
		this.#lifecycle.checkOpen();
		if (this.#isClosed) throw new InvalidError("producer_closed", "the producer is closed");

		if (this.#isFailureReported) this.#failure = undefined;
		this.#isFailureReported = false;
		if (this.#failure) throw this.#failure.error;

		const message = encodeMessage(value, options);
		this.#queue.push(message);
		this.#bytes += memoryOf(message);
		this.#accepted++;

		this.#startRound();
		await this.#waitWhile(() => this.#bytes > BUFFER_BYTES_MAX);
	}

	/** Waits until all messages sent so far are on disk. Throws if one has failed since the previous flush. */
	async flush() {
		const accepted = this.#accepted;
		const reported = this.#reportedRefusals;

		this.#flushes++;
		try {
			await this.#waitWhile(() => this.#accepted - this.#queue.length < accepted);
		} catch (error) {
			this.#isFailureReported = true;
			throw error;
		} finally {
			this.#flushes--;
		}

		if (this.#refusals && this.#refusals.count > reported) {
			this.#reportedRefusals = this.#refusals.count;
			throw this.#refusals.error;
		}
	}

	/** Flushes, and refuses further messages. */
	async close() {
		this.#isClosed = true;
		await this.flush();
	}

	/** @param {() => boolean} condition */
	async #waitWhile(condition) {
		while (this.#round && condition()) {
			await this.#round;
		}
		if (this.#failure) throw this.#failure.error;
	}

	#startRound() {
		if (this.#round) return;
		this.#setBusy(this.#queue.length > 0);
		if (this.#queue.length === 0) return;

		this.#round = this.#sendRound()
			.catch((error) => {
				// Sending the later messages would leave a hole in the order.
				this.#failure = { error };
				this.#queue = [];
				this.#bytes = 0;
				this.#report(error);
			})
			.then(() => {
				this.#round = undefined;
				this.#startRound();
			});
	}

	/** Sends the oldest messages. They leave the queue when all are stored. */
	async #sendRound() {
		const round = await this.#writer.fitting(this.#queue, this.#signal);
		await this.#writer.write(round, this.#signal);

		this.#queue.splice(0, round.length);
		for (const message of round) {
			this.#bytes -= memoryOf(message);
		}
	}

	/**
	 * Reports a loss for which no flush waits, because none may ever come.
	 * @param {unknown} error
	 */
	#report(error) {
		if (this.#flushes === 0) queueMicrotask(() => this.#connection.onError(error));
	}

	/**
	 * Node waits for the requests before it exits, except in `process.exit` and after an uncaught exception.
	 * @param {boolean} isBusy
	 */
	#setBusy(isBusy) {
		const busy = Producer.#busy;
		const process = Reflect.get(globalThis, "process");
		if (isBusy) {
			if (busy.size === 0) process?.on?.("exit", Producer.#reportAtExit);
			busy.add(this);
		} else if (busy.delete(this) && busy.size === 0) {
			process?.off?.("exit", Producer.#reportAtExit);
		}
	}

	static #reportAtExit() {
		for (const it of Producer.#busy) {
			const loss = `${it.#queue.length} messages for ${it.#topic} are unconfirmed at the exit; flush their producer earlier`;
			it.#connection.onError(new HarkError("producer_closed", loss));
		}
	}
}

/** @param {EncodedMessage} message */
const memoryOf = ({ key, body }) => body.length + (key?.length ?? 0) + MESSAGE_MEMORY_BYTES;
