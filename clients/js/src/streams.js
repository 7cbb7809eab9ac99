// The two transports of a subscription. Both yield the frames of the WebSocket protocol, and end with their connection.

import { topicPath, unreachable } from "./connection.js";

/** @import { Target } from "./connection.js" */
/** @import { ErrorCode } from "./errors.js" */
/** @import { Gap, WireRecord } from "./message.js" */
/** @typedef {{record?: WireRecord, gap?: Gap, unavailable?: unknown[], error?: {code: ErrorCode, message: string}, cursor?: string}} Frame */
/** @typedef {AsyncGenerator<Frame[], void>} Frames */

/** The number of characters that are buffered for a slow reader. A WebSocket has no backpressure, so it is closed beyond that. */
const SOCKET_BUFFER_MAX = 4 << 20;

/**
 * Parses server-sent events, and yields those of each chunk.
 * @param {Response} response
 * @param {string} server
 * @returns {Frames}
 */
export async function* readEvents(response, server) {
	const reader = /** @type {ReadableStream<Uint8Array>} */ (response.body).getReader();
	const decoder = new TextDecoder();
	let partial = "";
	/** @type {Record<string, string>} */
	let fields = {};

	for (;;) {
		const { done, value } = await reader.read().catch((cause) => Promise.reject(unreachable(server, cause)));
		if (done) return;

		const lines = decoder.decode(value, { stream: true }).split("\n");
		lines[0] = partial + lines[0];
		partial = lines.pop() ?? "";

		const frames = [];
		for (const line of lines) {
			const colon = line.indexOf(": ");
			if (colon > 0) fields[line.slice(0, colon)] = line.slice(colon + 2);
			if (line !== "") continue;

			// An empty line ends an event.
			const { id, event = "record", data } = fields;
			const content = data && JSON.parse(data);
			frames.push({ [event]: content?.[event] ?? content, cursor: id });
			fields = {};
		}
		yield frames;
	}
}

/**
 * Opens a WebSocket. Returns nothing if that fails, since browsers do not reveal the cause.
 * @param {Target} target
 * @param {string} topic
 * @param {Record<string, unknown>} query
 * @param {AbortSignal} signal
 * @returns {Promise<Frames | undefined>}
 */
export async function openSocket({ server, authorization }, topic, query, signal) {
	if (authorization.startsWith("Basic ") || signal.aborted) return undefined;

	const token = authorization.replace("Bearer ", "") || undefined;
	const socket = new WebSocket(
		server.replace(/^http/, "ws") + topicPath(topic, "ws", { ...query, access_token: token }),
	);

	/** @type {string[]} */
	let texts = [];
	let buffered = 0;
	let isClosed = false;
	let wake = () => {};

	// A close handshake with a hung node would take long, so the reader does not wait for it.
	const close = () => {
		isClosed = true;
		socket.onmessage = null;
		socket.close();
		wake();
	};

	signal.addEventListener("abort", close);
	socket.onclose = close;
	socket.onerror = close;
	socket.onopen = () => wake();
	socket.onmessage = ({ data }) => {
		texts.push(data);
		buffered += data.length;
		// Closing within a burst without cursors would make the subscription read that burst again and again.
		if (buffered > SOCKET_BUFFER_MAX && JSON.parse(data).cursor) close();
		wake();
	};

	/** @returns {Promise<void>} */
	const woken = () =>
		new Promise((resolve) => {
			wake = resolve;
		});
	await woken();
	if (isClosed) return undefined;

	return (async function* () {
		while (texts.length > 0 || !isClosed) {
			if (texts.length === 0) await woken();
			const frames = texts.map((text) => JSON.parse(text));
			texts = [];
			buffered = 0;
			yield frames;
		}
	})();
}
