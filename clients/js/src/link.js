// A subscription's link to one node: opens it over the best transport, and ends it if the node fails.

import { IN_BROWSER, noResponse, topicPath, unreachable } from "./connection.js";
import { UnavailableError, hasCode } from "./errors.js";
import { PAUSE_MS, reserveSlot } from "./polling.js";
import { childOf, onAbort, repeat } from "./signals.js";
import { openSocket, readEvents } from "./streams.js";

/** @import { Connection, Target } from "./connection.js" */
/** @import { Frame, Frames } from "./streams.js" */
/**
 * @typedef {object} LinkRequest
 * @property {string} topic
 * @property {{cursor: string} | {from: string | undefined}} position
 * @property {Record<string, unknown>} filter
 * @property {AbortSignal} signal Ends the link.
 */
/**
 * @typedef {object} Link
 * @property {string} server
 * @property {string} start The cursor at which the frames begin.
 * @property {Frames} frames
 * @property {AbortController} controller Ends the link.
 * @property {boolean} isBrief True if the link has no slot among the browser's connections, and must end soon.
 */

/** The silence after which a reader checks that its node responds. Pages cannot see the pings of a WebSocket. */
const PROBE_AFTER_MS = 5000;
/** The silence after which a connection counts as broken although its node responds: three missed heartbeats. */
const SILENCE_MAX_MS = 50_000;
/** The time after which a reader with unavailable partitions tries another node, in case its own is isolated. */
const UNAVAILABLE_MAX_MS = 5000;

/**
 * Opens an event stream, which reports its errors and its start. A page then moves to a WebSocket, which is exempt
 * from the browser's limit of connections. If it cannot, and has no free slot, it reconnects at intervals.
 * @param {Connection} connection
 * @param {Target} target
 * @param {LinkRequest} request
 * @returns {Promise<Link>}
 */
export async function openLink(connection, target, request) {
	const { server } = target;
	const controller = childOf(request.signal);
	const timer = setTimeout(() => controller.abort(noResponse(server, connection.timeoutMs)), connection.timeoutMs);
	try {
		const body = JSON.stringify({ ...request.position, ...request.filter });
		const response = await connection.fetch(target, topicPath(request.topic, "stream"), body, controller.signal);
		const events = readEvents(response, server);
		/** @type {Frame[]} */
		const first = [];
		while (!first[0]?.cursor) {
			const { done, value } = await events.next();
			if (done) throw unreachable(server, new Error("the stream ended before its first event"));
			first.push(...value);
		}
		clearTimeout(timer);
		const start = first[0].cursor;

		const socketLink = IN_BROWSER && (await openSocketLink(connection, target, request, start));
		if (socketLink) {
			controller.abort();
			return socketLink;
		}

		const release = reserveSlot();
		if (release) onAbort(controller.signal, release);
		return { server, start, frames: prepend(first, events), controller, isBrief: !release };
	} catch (error) {
		controller.abort();
		throw error;
	} finally {
		clearTimeout(timer);
	}
}

/**
 * @param {Connection} connection
 * @param {Target} target
 * @param {LinkRequest} request
 * @param {string} start
 * @returns {Promise<Link | undefined>}
 */
async function openSocketLink(connection, target, { topic, filter, signal }, start) {
	const controller = childOf(signal);
	const timer = setTimeout(() => controller.abort(), connection.timeoutMs);
	const frames = await openSocket(target, topic, { cursor: start, ...filter }, controller.signal).catch(
		() => undefined,
	);
	clearTimeout(timer);
	if (!frames) controller.abort();
	return frames && { server: target.server, start, frames, controller, isBrief: false };
}

/**
 * Yields the frames of a link until it fails. If the cause persists, the next connection throws it.
 * @param {Connection} connection
 * @param {Link} link
 */
export async function* watchLink(connection, { server, frames, controller, isBrief }) {
	const canFailOver = connection.servers.length > 1;
	const failOver = () => {
		connection.avoid(server);
		controller.abort();
	};

	let waitingSince = Infinity;
	const silentMs = () => performance.now() - waitingSince;
	const intervalMs = isBrief ? PAUSE_MS : Math.min(PROBE_AFTER_MS, connection.timeoutMs);
	const stopProbing = repeat(intervalMs, async () => {
		if (silentMs() < intervalMs / 2) return;
		if (isBrief || silentMs() > SILENCE_MAX_MS) {
			controller.abort();
			return;
		}
		if (!canFailOver) return;
		// A frame may arrive during the probe, which shows that the node is alive.
		const since = waitingSince;
		const responds = await connection.responds(server, connection.timeoutMs);
		if (!responds && since === waitingSince) failOver();
	});

	/** @type {ReturnType<typeof setTimeout> | undefined} */
	let isolation;
	onAbort(controller.signal, () => {
		void stopProbing();
		clearTimeout(isolation);
	});

	try {
		const began = performance.now();
		waitingSince = began;
		for await (const received of frames) {
			waitingSince = Infinity;
			const unavailable = received.findLast((it) => it.unavailable)?.unavailable;
			if (unavailable) clearTimeout(isolation);
			const suspectsIsolation = unavailable?.length && canFailOver && !controller.signal.aborted;
			if (suspectsIsolation) isolation = setTimeout(failOver, UNAVAILABLE_MAX_MS);

			yield received;
			const error = received.find((it) => it.error)?.error;
			if (error) {
				onStreamError(connection, server, error);
				return;
			}
			waitingSince = performance.now();
			const hasUsedItsTurn = isBrief && waitingSince - began > PAUSE_MS;
			if (hasUsedItsTurn && received.at(-1)?.cursor) return;
		}
	} catch (error) {
		if (!hasCode(error, "unreachable")) throw error;
	} finally {
		controller.abort();
	}
}

/**
 * Handles the error that ends a stream. Another node may be able to continue it, for example if a disk is damaged.
 * @param {Connection} connection
 * @param {string} server
 * @param {NonNullable<Frame["error"]>} error
 */
function onStreamError(connection, server, { code, message }) {
	if (code === "not_authenticated" || code === "not_authorized") return;
	connection.avoid(server);
	connection.onError(new UnavailableError(code, message));
}

/**
 * @param {Frame[]} first
 * @param {Frames} rest
 * @returns {Frames}
 */
async function* prepend(first, rest) {
	yield first;
	yield* rest;
}
