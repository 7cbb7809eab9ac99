// The ends of topics at one moment, for readers that stop at the present.

import { ID_DIGITS, decodeCursor } from "./cursor.js";
import { AuthError, HarkError, NotFoundError, UnavailableError } from "./errors.js";
import { PAUSE_MS } from "./polling.js";
import { sleep } from "./signals.js";

/** @import { Connection } from "./connection.js" */
/** @import { Positions } from "./cursor.js" */
/**
 * A change of mode or partition count gives a topic a new id, and a reader passes through these ids in order.
 * `offsets` has the offset after the last message of each partition that has any. `isEmpty` covers the earlier ids too.
 * @typedef {{id: string, offsets: [number, number][], isEmpty: boolean}} TopicEnd
 */
/**
 * @typedef {object} PollAnswer
 * @property {string} cursor
 * @property {boolean} [snapshot]
 * @property {Record<string, string>} [topic_ids]
 * @property {{topic?: string, reason: string}[]} [unavailable]
 */

/** @param {unknown} until */
export function checkUntil(until) {
	if (until !== undefined && until !== "end") throw new TypeError('the only value of until is "end"');
}

/**
 * Returns the fields of a poll whose response names its topics.
 * @param {string} topic
 */
export const namingTopics = (topic) => ({ topic, topic_ids: /[,*]/.test(topic) || undefined, timeout_ms: 0 });

/**
 * Returns the topics that a poll has covered, or could not reach.
 * @param {string} topic
 * @param {PollAnswer} answer
 */
export function topicsIn(topic, { topic_ids, unavailable = [] }) {
	return topic_ids ? [...Object.keys(topic_ids), ...unavailable.flatMap((it) => it.topic ?? [])] : [topic];
}

/**
 * Returns an end after every message that has been acknowledged so far, or nothing if the topic does not exist.
 * @param {Connection} connection
 * @param {string} topic
 * @param {AbortSignal} [signal]
 * @returns {Promise<TopicEnd | undefined>}
 */
export async function fetchEnd(connection, topic, signal) {
	const deadline = performance.now() + connection.retryForMs;
	for (;;) {
		const described = await describe(connection, `/admin/topics/${encodeURIComponent(topic)}?current=true`, signal);
		if (!described) return undefined;

		/** @type {{partition: number, start: number, end?: number}[]} */
		const partitions = described.partitions;
		if (partitions.every((it) => it.end != null)) {
			const [outage] = described.unavailable ?? [];
			if (outage)
				connection.onError(new HarkError("outdated", `the end of ${topic} may be outdated: ${outage.reason}`));

			const filled = partitions.filter(({ start, end = 0 }) => start < end);
			return {
				id: described.id.slice(0, ID_DIGITS),
				offsets: filled.map(({ partition, end = 0 }) => [partition, end]),
				isEmpty: filled.length === 0 && !described.predecessors,
			};
		}

		if (performance.now() >= deadline) {
			throw new UnavailableError("leader_unavailable", `a partition of ${topic} has no leader, so its end is unknown`);
		}
		await sleep(PAUSE_MS, signal);
	}
}

/** Decides whether the polls of a reader without a group have reached the ends. */
export class ReadGoal {
	#connection;
	#signal;
	#isState;
	/**
	 * The topics whose ends have not been reached. An end that is `undefined` has to be fetched.
	 * @type {Map<string, TopicEnd | undefined>}
	 */
	#ends;
	#previous = "";
	/** @type {Map<string, Positions>} */
	#previousTopics = new Map();
	#stallDeadline = 0;

	/**
	 * @param {Connection} connection
	 * @param {string[]} topics
	 * @param {AbortSignal} signal
	 * @param {boolean} isState True after `"last-per-key"`, whose polls suffice if the user may not describe the topic.
	 */
	constructor(connection, topics, signal, isState) {
		this.#isState = isState;
		this.#connection = connection;
		this.#signal = signal;
		this.#ends = new Map(topics.map((it) => [it, undefined]));
	}

	/**
	 * Examines the next response. Pauses if it has not advanced, and throws if that lasts.
	 * @param {PollAnswer} answer
	 */
	async isReached({ cursor, snapshot, unavailable }) {
		const topics = decodeCursor(cursor);
		const hasAdvanced = cursor !== this.#previous;

		for (const [topic, known] of this.#ends) {
			// A reader that has left the end's id has passed the end. One that rests may wait for messages that are gone.
			const isObsolete = !hasAdvanced || (known && !topics.has(known.id) && this.#previousTopics.has(known.id));
			const end = known && !isObsolete ? known : await this.#fetchEnd(topic);
			const positions = end && topics.get(end.id);

			this.#ends.set(topic, end);
			const isRead = positions && end.offsets.every(([partition, offset]) => (positions.get(partition) ?? 0) >= offset);
			if (!end || isRead) this.#ends.delete(topic);
		}
		this.#previous = cursor;
		this.#previousTopics = topics;

		if (this.#ends.size === 0 && !snapshot) return true;
		if (hasAdvanced) {
			this.#stallDeadline = performance.now() + this.#connection.retryForMs;
		} else if (performance.now() < this.#stallDeadline) {
			await sleep(PAUSE_MS, this.#signal);
		} else {
			const reason = unavailable?.[0]?.reason ?? "a transaction may be open";
			throw new UnavailableError("leader_unavailable", `the remaining messages do not arrive: ${reason}`);
		}
		return false;
	}

	/** @param {string} topic */
	#fetchEnd(topic) {
		return fetchEnd(this.#connection, topic, this.#signal).catch((error) => {
			if (!(this.#isState && error instanceof AuthError)) throw error;
			return undefined;
		});
	}
}

/**
 * Returns whether a group has committed up to the ends, or a group or queue has nothing left at all.
 * @param {Connection} connection
 * @param {string} group
 * @param {Map<string, TopicEnd>} ends
 * @param {AbortSignal} [signal]
 */
export async function hasFinished(connection, group, ends, signal) {
	const described = await describe(connection, `/admin/groups/${encodeURIComponent(group)}`, signal);
	if (!described) return ends.size === 0;
	if (described.lag === 0) return true;

	// Offsets grow across the ids of a topic, so the highest commit is the newest.
	/** @type {Map<string, number>} */
	const commits = new Map();
	for (const { topic, partition, offset } of described.commits) {
		commits.set(`${topic}/${partition}`, Math.max(offset, commits.get(`${topic}/${partition}`) ?? 0));
	}

	for (const [topic, end] of ends) {
		// While all messages are in earlier ids of the topic, no commit shows that they are done. A later message does.
		if (end.offsets.length === 0 && !end.isEmpty) ends.set(topic, (await fetchEnd(connection, topic, signal)) ?? end);
	}

	const isCommitted = (/** @type {[string, TopicEnd]} */ [topic, { offsets, isEmpty }]) =>
		isEmpty ||
		(offsets.length > 0 && offsets.every(([partition, end]) => (commits.get(`${topic}/${partition}`) ?? 0) >= end));
	return ends.size > 0 && [...ends].every(isCommitted);
}

/**
 * @param {Connection} connection
 * @param {string} path
 * @param {AbortSignal} [signal]
 */
function describe(connection, path, signal) {
	return connection.request(path, undefined, { signal }).catch((error) => {
		if (!(error instanceof NotFoundError)) throw error;
	});
}
