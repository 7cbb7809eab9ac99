// Runs a handler on the jobs of a queue, and renews their leases meanwhile.

import { hasFinished } from "./ends.js";
import { HarkError, NotFoundError, hasCode } from "./errors.js";
import { Message, randomId } from "./message.js";
import { longPoll, reportGap } from "./polling.js";
import { repeat } from "./signals.js";
import { inputs } from "./transaction.js";

/** @import { Connection } from "./connection.js" */
/** @import { Gap, WireRecord } from "./message.js" */
/**
 * @typedef {object} WorkOptions
 * @property {number} [concurrency] The number of jobs that run at once; 1 by default.
 * @property {number} [leaseMs] The time after which the job of a dead worker is redelivered; the queue's by default.
 * @property {(gap: Gap) => unknown} [onGap] Gets the offsets that were deleted before the queue finished them.
 * @property {"end"} [until] Returns once the queue is empty.
 * @property {AbortSignal} [signal] Stops taking jobs. The call returns once the running ones are answered.
 */
/**
 * `attempt` counts from 1. `signal` is aborted if the lease is lost, so that another worker may have the job.
 * @typedef {Message & {attempt: number, signal: AbortSignal}} Job
 */
/** @typedef {WireRecord & {lease: string, lease_ms: number, attempt: number}} LeasedRecord */

/** The number of characters that are sent from each end of a long reason. The node keeps fewer. */
const REASON_END = 512;

/** Thrown by a worker's handler to fail its job without further attempts. */
export class Reject extends Error {
	/** @override */
	name = "Reject";
}

/**
 * @param {Connection} connection
 * @param {string} topic
 * @param {string} group
 * @param {(job: Job) => unknown} handler
 * @param {WorkOptions & {retryDelayMs?: number}} options `retryDelayMs` replaces the queue's backoff.
 */
export async function work(connection, topic, group, handler, options) {
	const { concurrency = 1, leaseMs, until, retryDelayMs, onGap, signal } = options;
	if (!Number.isInteger(concurrency) || concurrency < 1) throw new TypeError("concurrency must be a positive integer");

	const take = { topic, group, consumer: `js-${randomId().slice(0, 16)}`, lease_ms: leaseMs };
	// A worker that is stopping releases its new jobs without using up an attempt.
	const giveBack = async (/** @type {{records: LeasedRecord[]}} */ { records }) => {
		const leases = records.splice(0).map((it) => it.lease);
		if (leases.length > 0) await connection.request("/nack", { group, leases, count: false }).catch(connection.onError);
	};
	// The first take gives up if no node responds.
	const polling = { until: signal, persistent: false, isBrief: until === "end", onLate: giveBack };
	/** @type {Set<Promise<unknown>>} */
	const running = new Set();
	let wake = () => {};

	try {
		while (!signal?.aborted) {
			/** @type {{records: LeasedRecord[], gaps?: Gap[], awaits_topic?: boolean} | undefined} */
			const page = await longPoll(connection, "/take", { ...take, max: concurrency - running.size }, polling);
			if (page?.awaits_topic && !polling.persistent) {
				connection.onError(
					new NotFoundError("unknown_topic", `the topic '${topic}' does not exist yet; waiting for it`),
				);
			}
			polling.persistent = true;

			const records = page?.records ?? [];
			if (signal?.aborted) await giveBack({ records });

			for (const record of records) {
				const job = runJob(connection, { topic, group, retryDelayMs }, record, handler).catch(connection.onError);
				running.add(job);
				void job.finally(() => {
					if (running.delete(job)) wake();
				});
			}

			for (const gap of page?.gaps ?? []) {
				await reportGap(connection, { ...gap, topic }, onGap);
			}

			const mayBeEmpty = until === "end" && page?.records.length === 0 && !signal?.aborted;
			if (mayBeEmpty && (page.awaits_topic || (await hasFinished(connection, group, new Map(), signal)))) return;

			if (running.size >= concurrency) {
				await new Promise((resolve) => {
					wake = () => resolve(undefined);
				});
			}
		}
	} finally {
		await Promise.all(running);
	}
}

/**
 * @param {Connection} connection
 * @param {{topic: string, group: string, retryDelayMs?: number}} queue
 * @param {LeasedRecord} record
 * @param {(job: Job) => unknown} handler
 */
async function runJob(connection, { topic, group, retryDelayMs }, record, handler) {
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
		const delay_ms = path === "/nack" ? retryDelayMs : undefined;
		if (!isAcknowledged) await connection.request(path, { ...answer, reason, delay_ms }, { timeoutMs });
	} finally {
		await stopRenewing();
	}
}

/**
 * Describes an exception on its first line, followed by its cause and place. Of a long text, it keeps both ends.
 * @param {unknown} error
 */
function reasonOf(error) {
	let text = describe(error);
	if (error instanceof Error) {
		if (error.cause !== undefined && !(error instanceof HarkError)) text += `; caused by ${describe(error.cause)}`;
		const place = error.stack?.match(/^\s+(at .*)$/m)?.[1];
		if (place) text += `\n${place.slice(0, 150)}`;
	}

	return (text.length > 2 * REASON_END ? text.slice(0, REASON_END) + text.slice(-REASON_END) : text).toWellFormed();
}

/** @param {unknown} thrown */
function describe(thrown) {
	try {
		return thrown instanceof Error || typeof thrown !== "object" ? String(thrown) : JSON.stringify(thrown);
	} catch {
		return "the handler threw an object that cannot be printed";
	}
}
