// Follows several topics over one event stream.
//
// A browser has few connections to a node, so the stream is closed while it is paused or its tab is hidden, and resumes
// at its cursor. A stream that is too fast to read skips to the newest messages instead of falling behind.

import { stream } from "../../api/calls/messages.js";
import { streamFilters } from "../../api/calls/mqtt.js";
import { readEvents } from "../../api/events.js";
import { ApiError } from "../../api/http.js";
import { pause, useTask } from "../../api/query.js";
import { useEffect, useRef, useState } from "../../vendor/hooks.js";
import { ROWS_MAX } from "../messages/feed.js";
import { abridged, positionOf } from "../messages/table.js";

const RENDER_MS = 250;
const RETRY_MS = 2000;
const WINDOW_MS = 1000;
const WINDOW_CHARACTERS_MAX = 4 * 2 ** 20;
/** A user with rights only on MQTT names cannot load a message again, so a row keeps this much of it. */
export const MQTT_BYTES_MAX = 2 ** 16;

/**
 * @typedef {Api.Record & {topic: string}} Row
 * @typedef {object} Progress
 * @property {Map<string, Row>} rows Oldest first. A resumed stream may repeat records.
 * @property {number} received
 * @property {string} [cursor]
 * @property {boolean} [isConnected]
 * @property {boolean} [hasSkipped]
 * @property {Api.Gap} [gap] The latest one.
 * @property {Api.Unavailable[]} [unavailable]
 * @property {ApiError} [error]
 */

/** The values below `$SYS` have no position. @param {Row} row */
export const keyOf = (row) => `${row.topic || `${row.key} ${row.timestamp}`}:${positionOf(row)}`;

/** Returns true for MQTT filters, which can be no topics or patterns. @param {string} topics */
export const isMqtt = (topics) => /[/+#$]/.test(topics);

/**
 * With MQTT filters, every start but `latest` means the retained messages.
 * @param {string} topics @param {string} from @param {string} [cursor] Only for MQTT filters.
 */
export const streamCall = (topics, from, cursor) =>
	isMqtt(topics) ? streamFilters(topics.split(","), from === "latest", cursor) : stream(topics, { from });

/** `topics` and `from` must not change. @param {string} topics @param {string} from @param {boolean} isPaused */
export function useFollow(topics, from, isPaused) {
	const progress = useRef(/** @type {Progress} */ ({ rows: new Map(), received: 0 })).current;
	const [shown, show] = useState({ ...progress, records: /** @type {Row[]} */ ([]) });
	const isActive = !useHidden() && !isPaused;
	useTask(
		async (signal) => {
			/** @type {ReturnType<typeof setTimeout> | undefined} */
			let timer;
			function render() {
				timer = undefined;
				if (!signal.aborted) show({ ...progress, records: [...progress.rows.values()].reverse() });
			}
			const onChange = () => void (timer ??= setTimeout(render, RENDER_MS));
			for (let delayMs = 0; isActive && (delayMs === 0 || progress.error?.isTransient !== false);) {
				await pause(delayMs, signal);
				try {
					await read(topics, progress.hasSkipped ? "latest" : from, progress, signal, onChange);
					delayMs = WINDOW_MS;
				} catch (error) {
					if (!(error instanceof ApiError)) throw error;
					Object.assign(progress, { error, isConnected: false });
					delayMs = RETRY_MS;
				}
				onChange();
			}
		},
		[isActive],
	);
	return shown;
}

/**
 * Reads one stream until it is too fast.
 * @param {string} topics @param {string} from @param {Progress} progress @param {AbortSignal} signal @param {() => void} onChange
 */
function read(topics, from, progress, signal, onChange) {
	const body = progress.cursor ? { cursor: progress.cursor } : { from };
	let [windowStart, characters] = [performance.now(), 0];
	progress.unavailable = [];
	/** @type {Call} */
	const call = isMqtt(topics) ? streamCall(topics, from, progress.cursor) : { ...stream(topics), method: "POST", body };
	return readEvents(call, signal, (events, length) => {
		Object.assign(progress, { error: undefined, isConnected: true });
		for (const event of events) apply(progress, event, topics);
		onChange();
		if (performance.now() - windowStart > WINDOW_MS) [windowStart, characters] = [performance.now(), 0];
		characters += length;
		if (characters <= WINDOW_CHARACTERS_MAX) return true;
		Object.assign(progress, { cursor: undefined, hasSkipped: true });
		return false;
	});
}

/** Events name no topic if `topics` is a single name. @param {Progress} progress @param {import("../../text/events.js").ServerEvent} event @param {string} topics */
function apply(progress, { id, event, data }, topics) {
	progress.cursor = id ?? progress.cursor;
	if (!data) return;
	const value = JSON.parse(data);
	// The next attempt gets the status that says whether the error lasts.
	if (event === "error") throw new ApiError(value.error.message, 503, value.error.code);
	if (event === "gap") progress.gap = value;
	if (event === "unavailable") progress.unavailable = value.unavailable;
	if (event) return;
	const row = isMqtt(topics)
		? { topic: "", ...abridged(value, MQTT_BYTES_MAX) }
		: { topic: topics, ...abridged(value), headers: {} };
	if (!progress.rows.delete(keyOf(row))) progress.received++;
	progress.rows.set(keyOf(row), row);
	if (progress.rows.size > ROWS_MAX) progress.rows.delete(progress.rows.keys().next().value ?? "");
}

function useHidden() {
	const [isHidden, setHidden] = useState(document.hidden);
	useEffect(() => {
		const update = () => setHidden(document.hidden);
		document.addEventListener("visibilitychange", update);
		return () => document.removeEventListener("visibilitychange", update);
	}, []);
	return isHidden;
}
