// A producer id and its numbered batches, which Hark stores once however often they are sent.

import { encodeBatch, partitionOf } from "./batch.js";
import { topicPath } from "./connection.js";
import { hasCode } from "./errors.js";
import { sleep } from "./signals.js";

/** @import { EncodedMessage } from "./batch.js" */
/** @import { Connection } from "./connection.js" */
/** @typedef {{id: string, mode?: string, partitions: number, max_message_bytes: number}} TopicInfo */
/** @typedef {{id: number, epoch: number, topic: TopicInfo, sequences: number[]}} Session */

/** The batches in flight. A browser would queue more, and their timeouts would run meanwhile. */
const REQUESTS_MAX = 4;
const RESTART_PAUSE_MS = 100;

/** Returns whether a batch is not stored, and a new producer id can send it. @param {unknown} error */
const isOutdated = (error) =>
	hasCode(error, "topic_changed", "topic_replaced", "out_of_order_sequence", "producer_fenced");

export class Writer {
	#connection;
	#topic;
	/** @type {Session | undefined} */
	#session;

	/** @param {Connection} connection @param {string} topic */
	constructor(connection, topic) {
		this.#connection = connection;
		this.#topic = topic;
	}

	/** @param {AbortSignal} [signal] @returns {Promise<Session>} */
	async register(signal) {
		if (this.#session) return this.#session;
		const path = `/producers?${new URLSearchParams({ topic: this.#topic })}`;
		const { producer_id, epoch, topic } = await this.#connection.request(path, new Uint8Array(), { signal });
		return (this.#session = { id: producer_id, epoch, topic, sequences: [] });
	}

	/**
	 * Stores messages that fit one batch, and returns the last receipt. Calls must not overlap.
	 * @param {EncodedMessage[]} messages @param {AbortSignal} [signal]
	 */
	async write(messages, signal) {
		const deadline = performance.now() + this.#connection.retryForMs;
		for (let unsent = messages; ;) {
			const session = await this.register(signal);
			const batches = byPartition(unsent, session.topic.partitions);
			const remaining = batches.entries();
			/** @type {unknown[]} */
			const errors = [];
			let receipt;
			const sendRemaining = async () => {
				for (const [partition, batch] of remaining) {
					if (errors.length > 0) return;
					receipt = await this.#send(session, partition, batch, signal);
					batches.delete(partition);
				}
			};
			await Promise.all(Array.from({ length: REQUESTS_MAX }, () => sendRemaining().catch((it) => errors.push(it))));
			if (errors.length === 0) return /** @type {any} */ (receipt);
			// The next sequence numbers are unknown.
			this.#session = undefined;
			if (!errors.every(isOutdated) || performance.now() > deadline)
				throw errors.find((it) => !isOutdated(it)) ?? errors[0];
			unsent = [...batches.values()].flat();
			await sleep(RESTART_PAUSE_MS, signal);
		}
	}

	/** @param {Session} session @param {number} partition @param {EncodedMessage[]} messages @param {AbortSignal} [signal] */
	async #send(session, partition, messages, signal) {
		const { topic, sequences } = session;
		const sequence = sequences[partition] ?? 0;
		const path = topicPath(this.#topic, "batches", { partition, topic_id: topic.id });
		const batch = encodeBatch(messages, { ...session, sequence });
		let isRetry = false;
		const options = { signal, sticky: true, onRetry: () => (isRetry = true) };
		const receipt = await this.#connection
			.request(path, batch, { ...options, headers: { "hark-no-redirect": "true" } })
			.catch((error) => {
				if (!(hasCode(error, "topic_changed") && isRetry && topic.mode === "gossip")) throw error;
				// A node that has missed the change may have the batch, and recognizes it only under the same producer id.
				return this.#connection.request(path, batch, options);
			});
		sequences[partition] = (sequence + messages.length) % 2 ** 31;
		topic.partitions = Math.max(topic.partitions, receipt.partition_count ?? 0);
		return receipt;
	}
}

/** Messages without a key stay together. @param {EncodedMessage[]} messages @param {number} partitions */
function byPartition(messages, partitions) {
	const keyless = Math.floor(Math.random() * partitions);
	/** @type {Map<number, EncodedMessage[]>} */
	const batches = new Map();
	for (const message of messages) {
		const partition = message.key ? partitionOf(message.key, partitions) : keyless;
		if (!batches.get(partition)?.push(message)) batches.set(partition, [message]);
	}
	return batches;
}
