// Long polls of groups and queues. A browser opens six HTTP/1.1 connections to a host, so a page lets only two requests
// wait there. The page's other readers poll without waiting, and pause between polls.

import { IN_BROWSER } from "./connection.js";
import { HarkError } from "./errors.js";
import { onAbort, sleep } from "./signals.js";

/** @import { Connection } from "./connection.js" */
/** @import { Gap } from "./message.js" */
/**
 * @typedef {object} LongPollOptions
 * @property {AbortSignal} [until]
 * @property {boolean} persistent
 * @property {boolean} [isBrief] Shortens the wait, for a reader that checks whether it has finished.
 * @property {(page: any) => unknown} [onLate] Gets the response that arrives after `until`. Otherwise the request is cancelled.
 */

/** A short wait, because a worker that stops lets its take finish: cancelling could lose leased messages. */
const WAIT_MS = 2000;
/** The time for which a reader that stops waits for a response that may be under way. */
const GRACE_MS = 200;
export const PAUSE_MS = 500;

let freeSlots = IN_BROWSER ? 2 : Infinity;

/** Reserves a connection for waiting. Returns a function that releases it, or nothing if none is free. */
export function reserveSlot() {
	if (freeSlots === 0) return undefined;

	freeSlots--;
	return () => {
		freeSlots++;
	};
}

/**
 * Sends a poll or take. Returns nothing if `until` ends it.
 * @param {Connection} connection
 * @param {string} path
 * @param {object} body
 * @param {LongPollOptions} options
 */
export async function longPoll(connection, path, body, { until, persistent, isBrief, onLate }) {
	const release = reserveSlot();
	const cancel = new AbortController();
	const options = { until, persistent, signal: cancel.signal, timeoutMs: WAIT_MS + connection.timeoutMs };
	const waitMs = isBrief ? PAUSE_MS : WAIT_MS;
	const polled = connection.request(path, { ...body, timeout_ms: release ? waitMs : 0 }, options).finally(release);

	let unlisten = () => {};
	const stopped = new Promise((resolve) => {
		unlisten = onAbort(until, () => resolve(sleep(GRACE_MS)));
	});

	try {
		const page = await Promise.race([polled, stopped]);
		if (!page && onLate) polled.then(onLate, () => {});
		if (!page && !onLate) cancel.abort();
		if (!release && page?.records.length === 0) await sleep(PAUSE_MS, until);
		return page;
	} catch (error) {
		if (!until?.aborted) throw error;
	} finally {
		unlisten();
	}
}

/**
 * Passes a gap to `onGap`, or else to the client's `onError`.
 * @param {Connection} connection
 * @param {Gap} gap
 * @param {(gap: Gap) => unknown} [onGap]
 */
export async function reportGap(connection, gap, onGap) {
	if (onGap) {
		await onGap(gap);
		return;
	}

	const place = `partition ${gap.partition} of topic '${gap.topic}'`;
	connection.onError(new HarkError("gap", `offsets ${gap.from} to ${gap.to - 1} in ${place} are ${gap.reason}`));
}
