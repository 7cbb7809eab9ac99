// Requests and replies, on a topic and its companion `TOPIC.replies`.

import { awaitsTopic } from "./cursor.js";
import { HarkError, InvalidError, TimeoutError } from "./errors.js";
import { checkOptions, randomId } from "./message.js";
import { TIMER_MAX_MS, childOf } from "./signals.js";
import { Subscription } from "./subscription.js";
import { createTopic } from "./topics.js";
import { Reject } from "./worker.js";

/** @import { Connection } from "./connection.js" */
/** @import { Hark } from "./index.js" */
/** @import { Message, MessageOptions } from "./message.js" */
/** @import { Job } from "./worker.js" */
/** @typedef {{headers?: MessageOptions["headers"], timeoutMs?: number, signal?: AbortSignal}} RequestOptions */

/** The time for which the topics that a request creates keep their messages. */
const RETENTION_MS = 3_600_000;
/** A responder's handler gets a few quick attempts, and then the caller gets its error. */
const ATTEMPTS = 3;
export const RETRY_DELAY_MS = 200;

/**
 * @param {Hark} hark
 * @param {Connection} connection
 * @param {string} topic
 * @param {unknown} value
 * @param {RequestOptions} options
 */
export async function request(hark, connection, topic, value, options) {
	checkOptions(options, "headers timeoutMs signal");
	const { headers, timeoutMs = 30_000 } = options;

	const ended = childOf(options.signal);
	const expire = () => ended.abort(new TimeoutError("timeout", `no reply arrived within ${timeoutMs} ms`));
	const timer = setTimeout(expire, Math.min(timeoutMs, TIMER_MAX_MS));

	try {
		// Subscribe before publishing, so that a fast reply is not missed.
		const inbox = { key: randomId(), signal: ended.signal };
		const replies = await Subscription.open(connection, `${topic}.replies`, inbox);
		if (awaitsTopic(replies.cursor)) {
			// If this fails, publishing creates the topics without a retention.
			const settings = { retentionMs: RETENTION_MS, signal: ended.signal };
			await Promise.allSettled([topic, `${topic}.replies`].map((it) => createTopic(connection, it, settings, 0)));
		}
		await hark.publish(topic, value, { ...inbox, headers });

		const reply = /** @type {Message} */ ((await replies.next()).value);
		const { rejected } = reply.headers;
		if (rejected) throw new InvalidError(rejected === "failed" ? "responder_failed" : "rejected", reply.text);
		return reply;
	} finally {
		clearTimeout(timer);
		ended.abort();
	}
}

/**
 * Returns the handler of a worker that replies with the results of `handler`.
 * @param {Hark} hark
 * @param {Connection} connection
 * @param {string} topic
 * @param {(job: Job) => unknown} handler
 */
export const replying = (hark, connection, topic, handler) => async (/** @type {Job} */ job) => {
	const send = (/** @type {unknown} */ value, /** @type {string | undefined} */ rejected) =>
		hark.publish(`${topic}.replies`, value, { key: job.key, headers: rejected ? { rejected } : {} });

	let value;
	let rejected;
	try {
		value = (await handler(job)) ?? null;
	} catch (error) {
		const isRejected = error instanceof Reject;
		if (!isRejected && job.attempt < ATTEMPTS) throw error;
		if (!isRejected) connection.onError(error);
		value = isRejected ? error.message : String(error);
		rejected = isRejected ? "true" : "failed";
	}

	try {
		await send(value, rejected);
	} catch (error) {
		if (error instanceof HarkError && !(error instanceof InvalidError)) throw error;

		// Another attempt would repeat the handler's effects, and fail in the same way.
		connection.onError(error);
		await send(`the reply cannot be published: ${error}`, "true");
	}
};
