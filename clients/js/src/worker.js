// Runs a handler on the jobs of a queue, and renews their leases meanwhile.

import { topicPath } from "./connection.js";
import { HarkError, hasCode } from "./errors.js";
import { Message, randomId, toBytes } from "./message.js";
import { longPoll, reportGap } from "./polling.js";
import { repeat, sleep } from "./signals.js";
import { inputs } from "./transaction.js";

/** @import { Connection } from "./connection.js" */
/** @import { Gap, WireRecord } from "./message.js" */
/**
 * @typedef {object} WorkOptions
 * @property {number} [concurrency] The number of jobs that run at once; 1 by default.
 * @property {number} [leaseMs] The time after which the job of a dead worker is redelivered; the queue's by default.
 * @property {(gap: Gap) => unknown} [onGap] Gets the offsets that were deleted before the queue finished them.
 * @property {AbortSignal} [signal] Stops taking jobs. The call returns once the running ones are answered.
 */
/**
 * `attempt` counts from 1. `signal` is aborted if the lease is lost, so that another worker may have the job.
 * @typedef {Message & {attempt: number, signal: AbortSignal}} Job
 */
/** @typedef {WireRecord & {lease: string, lease_ms: number, attempt: number}} LeasedRecord */

const REASON_BYTES_MAX = 512;
/** The time in which a node learns of a topic that another has just created. */
const NEW_TOPIC_MS = 1000;

/** Thrown by a worker's handler to fail its job without further attempts. */
export class Reject extends Error {
	/** @override */
	name = "Reject";
}

/** @param {Connection} connection @param {string} topic @param {string} group @param {(job: Job) => unknown} handler @param {WorkOptions} options */
export async function work(connection, topic, group, handler, { concurrency = 1, leaseMs, onGap, signal }) {
	if (!Number.isInteger(concurrency) || concurrency < 1) throw new TypeError("concurrency must be a positive integer");
	// A take would wait for a mistyped topic, and bind the queue to it.
	const checkTopic = () => connection.request(topicPath(topic, "last"), undefined, { signal });
	await checkTopic()
		.catch((error) =>
			hasCode(error, "unknown_topic") ? sleep(NEW_TOPIC_MS, signal).then(checkTopic) : Promise.reject(error),
		)
		.catch((error) => signal?.aborted || Promise.reject(error));
	const take = { topic, group, consumer: `js-${randomId().slice(0, 16)}`, lease_ms: leaseMs };
	const polling = { until: signal, persistent: true };
	/** @type {Set<Promise<unknown>>} */
	const running = new Set();
	let wake = () => {};
	try {
		while (!signal?.aborted) {
			/** @type {{records: LeasedRecord[], gaps?: Gap[]} | undefined} */
			const page = await longPoll(connection, "/take", { ...take, max: concurrency - running.size }, polling);
			const records = page?.records ?? [];
			if (signal?.aborted && records.length > 0) {
				const leases = records.splice(0).map((it) => it.lease);
				await connection.request("/nack", { group, leases, count: false }).catch(connection.onError);
			}
			for (const record of records) {
				const job = runJob(connection, topic, group, record, handler).catch(connection.onError);
				running.add(job);
				void job.finally(() => running.delete(job) && wake());
			}
			for (const gap of page?.gaps ?? []) await reportGap(connection, { ...gap, topic }, onGap);
			if (running.size >= concurrency) await new Promise((resolve) => (wake = () => resolve(undefined)));
		}
	} finally {
		await Promise.all(running);
	}
}

/** @param {Connection} connection @param {string} topic @param {string} group @param {LeasedRecord} record @param {(job: Job) => unknown} handler */
async function runJob(connection, topic, group, record, handler) {
	const lost = new AbortController();
	const job = Object.assign(new Message(topic, record), { attempt: record.attempt, signal: lost.signal });
	const answer = { group, leases: [record.lease] };
	// A hung node must leave time to try another before the lease ends.
	const timeoutMs = Math.min(connection.timeoutMs, Math.max(1000, record.lease_ms / 4));
	let isAnswering = false;
	const stopRenewing = repeat(record.lease_ms / 4, async (cancelled) => {
		if (lost.signal.aborted) return;
		await connection.request("/extend", answer, { signal: cancelled, timeoutMs }).catch((error) => {
			if (hasCode(error, "lease_lost") && !isAnswering) lost.abort(error);
		});
	});
	let isAcknowledged = false;
	const onCommitted = () => {
		isAcknowledged = true;
		void stopRenewing();
	};
	inputs.set(job, { ack: { group, lease: record.lease }, onCommitted });
	try {
		let path = "/ack";
		let reason;
		try {
			await handler(job);
		} catch (error) {
			path = error instanceof Reject ? "/reject" : "/nack";
			reason = reasonOf(error);
			connection.onError(error);
		}
		isAnswering = true;
		if (!isAcknowledged) await connection.request(path, { ...answer, reason }, { timeoutMs });
	} finally {
		await stopRenewing();
	}
}

/** Describes an exception on its first line, followed by its cause and place. Of a long text, it keeps both ends. @param {unknown} error */
function reasonOf(error) {
	let text = describe(error);
	if (error instanceof Error) {
		if (error.cause !== undefined && !(error instanceof HarkError)) text += `; caused by ${describe(error.cause)}`;
		const place = error.stack?.match(/^\s+(at .*)$/m)?.[1];
		if (place) text += `\n${place.slice(0, 150)}`;
	}
	const bytes = toBytes(text);
	const decode = (/** @type {Uint8Array} */ part) => new TextDecoder().decode(part);
	if (bytes.length <= REASON_BYTES_MAX) return decode(bytes);
	return `${decode(bytes.subarray(0, 200))} … ${decode(bytes.subarray(-290))}`;
}

/** @param {unknown} thrown */
function describe(thrown) {
	try {
		return thrown instanceof Error || typeof thrown !== "object" ? String(thrown) : JSON.stringify(thrown);
	} catch {
		return "the handler threw an object that cannot be printed";
	}
}
