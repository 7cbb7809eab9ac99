// Reads server-sent events. `EventSource` cannot send a login, and does not reveal why a stream was refused.

import { EventParser } from "../text/events.js";
import { errorOf, refusalOf, request } from "./http.js";

/** Three of the node's heartbeats. */
const SILENCE_MS_MAX = 45_000;

/**
 * Passes the events of each chunk, and its length, to `onChunk` until that returns false. Throws an `ApiError` if the
 * stream is refused, ends or falls silent.
 * @param {Call} call @param {AbortSignal} signal
 * @param {(events: import("../text/events.js").ServerEvent[], length: number) => boolean} onChunk
 */
export async function readEvents(call, signal, onChunk) {
	const connection = new AbortController();
	const watch = () => setTimeout(() => connection.abort(), SILENCE_MS_MAX);
	let timer = watch();
	try {
		const response = await request(call, AbortSignal.any([signal, connection.signal])).catch(() => undefined);
		if (!response?.ok || !response.body) {
			const body = await response?.json().catch(() => undefined);
			signal.throwIfAborted();
			throw refusalOf(response, body?.error);
		}
		const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
		for (const parser = new EventParser(); ;) {
			const chunk = await reader.read().catch(() => undefined);
			signal.throwIfAborted();
			if (!chunk || chunk.done) throw errorOf(undefined, undefined);
			clearTimeout(timer);
			timer = watch();
			if (!onChunk(parser.push(chunk.value), chunk.value.length)) return;
		}
	} finally {
		clearTimeout(timer);
		connection.abort();
	}
}
