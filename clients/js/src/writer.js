// A producer id and its numbered batches, which Hark stores once however often they are sent.

import { BATCH_HEADER_BYTES, RECORD_OVERHEAD_BYTES, encodeBatch, partitionOf } from "./batch.js";
import { topicPath } from "./connection.js";
import { ConflictError, HarkError, hasCode } from "./errors.js";
import { sleep } from "./signals.js";

/** @import { EncodedMessage } from "./batch.js" */
/** @import { Connection } from "./connection.js" */
/** @typedef {{id: string, mode?: string, partitions: number, max_message_bytes: number}} TopicInfo */
/** @typedef {{id: number, epoch: number, topic: TopicInfo, sequences: number[]}} Session */

/** The maximum number of batches in flight. A browser would queue further requests while their timeouts run. */
const REQUESTS_MAX = 4;
const BATCH_BYTES_MAX = 512 << 10;
const RESTART_PAUSE_MS = 100;

/**
 * Returns whether a batch is not stored, and a new producer id can send it.
 * @param {unknown} error
 */
const isOutdated = (error) =>
	hasCode(error, "topic_changed", "topic_replaced", "out_of_order_sequence", "producer_fenced");

/**
 * Returns whether an error may be the fault of a single message.
 * @param {unknown} error
 */
const isRefusal = (error) =>
	hasCode(error, "invalid_batch", "invalid_request") || (error instanceof HarkError && error.status === 413);

export class Writer {
	#connection;
	#topic;
	/** @type {Session | undefined} */
	#session;
	#onRefusal;

	/**
	 * @param {Connection} connection
	 * @param {string} topic
	 * @param {(error: unknown) => void} onRefusal Gets the error of each message that the topic refuses.
	 */
	constructor(connection, topic, onRefusal) {
		this.#onRefusal = onRefusal;
		this.#connection = connection;
		this.#topic = topic;
	}

	/**
	 * @param {AbortSignal} [signal]
	 * @returns {Promise<Session>}
	 */
	async register(signal) {
		if (this.#session) return this.#session;

		const path = `/producers?${new URLSearchParams({ topic: this.#topic })}`;
		const { producer_id, epoch, topic } = await this.#connection.request(path, new Uint8Array(), { signal });
		this.#session = { id: producer_id, epoch, topic, sequences: [] };
		return this.#session;
	}

	/**
	 * Returns the first messages that fit one batch, and at least one.
	 * @param {EncodedMessage[]} messages
	 * @param {AbortSignal} [signal]
	 */
	async fitting(messages, signal) {
		const { topic } = await this.register(signal);

		let room = Math.min(BATCH_BYTES_MAX, topic.max_message_bytes) - BATCH_HEADER_BYTES;
		const end = messages.findIndex(({ body }) => {
			room -= body.length + RECORD_OVERHEAD_BYTES;
			return room < 0;
		});

		return messages.slice(0, end < 0 ? Infinity : Math.max(end, 1));
	}

	/**
	 * Stores the messages. Calls must not overlap.
	 * @param {EncodedMessage[]} messages
	 * @param {AbortSignal} [signal]
	 */
	async write(messages, signal) {
		const deadline = performance.now() + this.#connection.retryForMs;
		let unsent = messages;
		for (;;) {
			const round = await this.fitting(unsent, signal);
			const { refused, errors } = await this.#sendRound(round, signal);
			unsent = [...refused, ...unsent.slice(round.length)];
			if (unsent.length === 0) return;
			if (errors.length === 0) continue;

			// The next sequence numbers are unknown, so the next round registers a new producer id.
			this.#session = undefined;
			for (const error of errors) {
				if (!isOutdated(error) || performance.now() > deadline) throw error;
			}

			await sleep(RESTART_PAUSE_MS, signal);
		}
	}

	/**
	 * Sends one batch to each partition, until the first error.
	 * @param {EncodedMessage[]} messages
	 * @param {AbortSignal} [signal]
	 */
	async #sendRound(messages, signal) {
		const session = await this.register(signal);
		const batches = byPartition(messages, session.topic.partitions);
		const remaining = batches.entries();
		/** @type {unknown[]} */
		const errors = [];

		// The concurrent senders share one iterator, so each batch is sent by one of them.
		const sendRemaining = async () => {
			for (const [partition, batch] of remaining) {
				if (errors.length > 0) return;
				await this.#sendInParts(session, partition, batch, signal);
			}
		};

		await Promise.all(Array.from({ length: REQUESTS_MAX }, () => sendRemaining().catch((it) => errors.push(it))));
		return { refused: [...batches.values()].flat(), errors };
	}

	/**
	 * Removes messages from `unsent` as they are stored. Halves a refused batch, so that only the offending messages fail.
	 * @param {Session} session
	 * @param {number} partition
	 * @param {EncodedMessage[]} unsent
	 * @param {AbortSignal} [signal]
	 */
	async #sendInParts(session, partition, unsent, signal) {
		let size = unsent.length;
		while (unsent.length > 0) {
			const part = unsent.slice(0, size);
			try {
				await this.#send(session, partition, part, signal);
			} catch (error) {
				if (!isRefusal(error)) throw error;
				size = Math.ceil(part.length / 2);
				if (part.length > 1) continue;
				this.#onRefusal(error);
			}

			unsent.splice(0, part.length);
			size *= 2;
		}
	}

	/**
	 * @param {Session} session
	 * @param {number} partition
	 * @param {EncodedMessage[]} messages
	 * @param {AbortSignal} [signal]
	 */
	async #send(session, partition, messages, signal) {
		const { topic, sequences } = session;
		const sequence = sequences[partition] ?? 0;
		const path = topicPath(this.#topic, "batches", { partition, topic_id: topic.id });
		const batch = encodeBatch(messages, { ...session, sequence });

		let isRetry = false;
		const onRetry = () => {
			isRetry = true;
		};
		const options = { signal, onRetry };
		const receipt = await this.#connection
			.request(path, batch, { ...options, headers: { "hark-no-redirect": "true" } })
			.catch((error) => {
				// An earlier attempt may have used the sequence number, and the next batch would pass for its repeat.
				if (isRetry && isRefusal(error)) throw new ConflictError("out_of_order_sequence", error.message);

				const mayBeStored = hasCode(error, "topic_changed") && isRetry && topic.mode === "gossip";
				if (!mayBeStored) throw error;

				// A node that has missed the change may have the batch, and recognizes it only under the same producer id.
				return this.#connection.request(path, batch, options);
			});

		sequences[partition] = (sequence + messages.length) % 2 ** 31;
		topic.partitions = Math.max(topic.partitions, receipt.partition_count ?? 0);
	}
}

/**
 * Groups the messages by partition. All messages without a key go to one random partition.
 * @param {EncodedMessage[]} messages
 * @param {number} partitions
 */
function byPartition(messages, partitions) {
	const keyless = Math.floor(Math.random() * partitions);
	/** @type {Map<number, EncodedMessage[]>} */
	const batches = new Map();
	for (const message of messages) {
		const partition = message.key ? partitionOf(message.key, partitions) : keyless;
		const batch = batches.get(partition);
		if (batch) {
			batch.push(message);
		} else {
			batches.set(partition, [message]);
		}
	}
	return batches;
}
