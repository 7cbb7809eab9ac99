// Long polls of groups and queues. A browser opens six HTTP/1.1 connections to a host, so a page lets only two requests
// wait there. The page's other readers poll without waiting, and pause between polls.

import { IN_BROWSER } from "./connection.js";
import { HarkError } from "./errors.js";
import { sleep } from "./signals.js";

/** @import { Connection } from "./connection.js" */
/** @import { Gap } from "./message.js" */

/** A short wait, because a reader that stops lets its request finish: cancelling could lose leased messages. */
const WAIT_MS = 2000;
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
 * Sends a poll or take. Returns nothing if `until` ends the retries.
 * @param {Connection} connection
 * @param {string} path
 * @param {object} body
 * @param {{until?: AbortSignal, persistent: boolean}} options
 */
export async function longPoll(connection, path, body, { until, persistent }) {
	const release = reserveSlot();
	const options = { until, persistent, timeoutMs: WAIT_MS + connection.timeoutMs };

	try {
		const page = await connection.request(path, { ...body, timeout_ms: release ? WAIT_MS : 0 }, options);
		if (!release && page.records.length === 0) await sleep(PAUSE_MS, until);
		return page;
	} catch (error) {
		if (!until?.aborted) throw error;
	} finally {
		release?.();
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
