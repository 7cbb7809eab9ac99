import { encodeMessage } from "./batch.js";
import { checkOptions } from "./message.js";

/** @import { EncodedMessage } from "./batch.js" */
/** @import { Writer } from "./writer.js" */

/** The size of unconfirmed messages at which `send` waits. */
const BUFFER_BYTES_MAX = 8 << 20;
/** The memory that a buffered message takes beyond its bytes. */
const MESSAGE_MEMORY_BYTES = 256;

/** Publishes many messages to one topic. Messages with the same key, or in the same partition, keep their order. */
export class Producer {
	#writer;
	#signal;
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
	/** @type {{error: unknown} | undefined} */
	#failure;
	#isFailureReported = false;

	/**
	 * @param {Writer} writer
	 * @param {AbortSignal} [signal]
	 */
	constructor(writer, signal) {
		this.#writer = writer;
		this.#signal = signal;
	}

	/**
	 * Adds a message to the buffer, and waits while that is full. After a failure, it throws until `flush` has thrown too.
	 * @param {unknown} value Bytes, a string, `null` to delete the key, or any other value as JSON.
	 * @param {import("./message.js").MessageOptions} [options]
	 */
	async send(value, options = {}) {
		checkOptions(options, "key headers");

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

	/** Waits until all messages sent so far are on disk. If it throws, the unconfirmed ones were dropped; some may be stored. */
	async flush() {
		const accepted = this.#accepted;
		try {
			await this.#waitWhile(() => this.#accepted - this.#queue.length < accepted);
		} catch (error) {
			this.#isFailureReported = true;
			throw error;
		}
	}

	/** @param {() => boolean} condition */
	async #waitWhile(condition) {
		while (this.#round && condition()) {
			await this.#round;
		}
		if (this.#failure) throw this.#failure.error;
	}

	#startRound() {
		if (this.#round || this.#queue.length === 0) return;
		this.#round = this.#sendRound()
			.catch((error) => {
				// Sending the later messages would leave a hole in the order.
				this.#failure = { error };
				this.#queue = [];
				this.#bytes = 0;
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
}

/** @param {EncodedMessage} message */
const memoryOf = ({ key, body }) => body.length + (key?.length ?? 0) + MESSAGE_MEMORY_BYTES;
