// Requests with timeouts, retries and failover.

import { AuthError, HarkError, UnavailableError, errorOfResponse, hasCode, parseJson } from "./errors.js";
import { Login } from "./login.js";
import { TIMER_MAX_MS, onAbort, sleep, unlessAborted } from "./signals.js";

/**
 * @typedef {object} ConnectionOptions
 * @property {number} [timeoutMs] The time that a node may take to respond, beyond the wait of a poll. 10 seconds by default.
 * @property {number} [retryForMs] The time for which a request is retried. A minute by default.
 * @property {(error: unknown) => void} [onError] Gets the errors that no call can throw: failed jobs, lost leases, gaps
 *   without `onGap`, and outages that a reader waits through. By default they go to `console.warn`.
 * @property {(error: UnavailableError) => void} [onDisconnect] Called when no node can be reached. By default, `onError` is.
 * @property {() => void} [onReconnect] Called when a node responds again.
 */
/**
 * @typedef {object} RequestOptions
 * @property {AbortSignal} [signal] Cancels the request.
 * @property {AbortSignal} [until] Ends the retries, but lets an attempt finish.
 * @property {number} [timeoutMs]
 * @property {number} [retryForMs]
 * @property {boolean} [persistent] Retries without limit, and reports the error after each `retryForMs`.
 * @property {() => unknown} [onRetry]
 * @property {Record<string, string>} [headers]
 */
/** @typedef {{server: string, authorization: string}} Target */

/** True in pages and web workers. */
export const IN_BROWSER = "isSecureContext" in globalThis && "location" in globalThis && !("Deno" in globalThis);

const BACKOFF_MIN_MS = 50;
const BACKOFF_MAX_MS = 2000;
const PROBE_MS = 2000;
/** The slowest upload that does not time out: 64 KB a second. */
const UPLOAD_BYTES_PER_MS = 64;

/**
 * The pause that each error's `retry-after` asks for.
 * @type {WeakMap<HarkError, number>}
 */
const retryAfterMs = new WeakMap();

/**
 * Returns whether a proxy has failed to reach its node.
 * @param {number | undefined} status
 */
const isGatewayError = (status) => status === 502 || status === 504;

export class Connection {
	#login;
	#preferred = 0;
	#hasResponse = false;
	#hasReachedHark = false;
	/**
	 * The nodes that could not be reached since the last response of any node.
	 * @type {Set<string>}
	 */
	#unreachable = new Set();
	#onDisconnect;
	#onReconnect;

	/**
	 * @param {string | string[]} servers
	 * @param {ConnectionOptions & import("./login.js").LoginOptions} options
	 */
	constructor(servers, options) {
		const addresses = [servers].flat().flatMap((it) => it.split(","));
		this.servers = addresses.filter((it) => it.trim()).map(parseServer);
		if (this.servers.length === 0) throw new TypeError("the list of servers is empty");

		this.timeoutMs = Math.min(options.timeoutMs ?? 10_000, TIMER_MAX_MS / 2) | 0;
		this.retryForMs = options.retryForMs ?? 60_000;
		if (!(this.timeoutMs > 0 && this.retryForMs >= 0)) {
			throw new TypeError("timeoutMs and retryForMs must be durations");
		}

		this.onError = options.onError ?? ((/** @type {unknown} */ error) => console.warn("hark:", error));
		this.#onDisconnect = options.onDisconnect ?? this.onError;
		this.#onReconnect = options.onReconnect;
		this.#login = new Login(options);
	}

	/**
	 * Posts JSON or bytes, or sends a GET without `body`. Returns the response's JSON. The request must be safe to repeat.
	 * @param {string} path
	 * @param {object} [body]
	 * @param {RequestOptions} [options]
	 * @returns {Promise<any>}
	 */
	request(path, body, options = {}) {
		const content = body instanceof Uint8Array ? body : body && JSON.stringify(body);
		const timeoutMs = (options.timeoutMs ?? this.timeoutMs) + (content?.length ?? 0) / UPLOAD_BYTES_PER_MS;

		return this.retry(options, async (target) => {
			const attempt = new AbortController();
			const unlisten = onAbort(options.signal, () => attempt.abort());
			const timer = setTimeout(() => attempt.abort(noResponse(target.server, timeoutMs)), timeoutMs);

			try {
				const response = await this.fetch(target, path, content, attempt.signal, options.headers);
				const text = await response.text().catch((cause) => Promise.reject(unreachable(target.server, cause)));

				const answer = parseJson(text);
				if (!answer) throw errorOfResponse(response.status, text, target.server, this.#hasReachedHark);
				this.#hasReachedHark = true;
				return answer;
			} finally {
				clearTimeout(timer);
				unlisten();
			}
		});
	}

	/**
	 * Runs `attempt` until it succeeds, and fails over to the next node after each transient error.
	 * @template T
	 * @param {RequestOptions} options
	 * @param {(target: Target) => Promise<T>} attempt
	 * @returns {Promise<T>}
	 */
	async retry({ signal, until = signal, retryForMs = this.retryForMs, persistent, onRetry }, attempt) {
		/** @type {Map<string, number>} */
		const notBefore = new Map();
		/** @type {{authorization: string, error: unknown}[]} */
		const refusals = [];
		let deadline = performance.now() + retryForMs;
		let server = this.#server();

		for (let failures = 0; ; failures++) {
			signal?.throwIfAborted();

			let authorization = "";
			try {
				authorization = await unlessAborted(this.#login.authorization(), signal);
				const refusal = refusals.at(-1);
				if (refusal?.authorization === authorization || refusals.length > 2) throw refusal?.error;
				return await attempt({ server, authorization });
			} catch (error) {
				signal?.throwIfAborted();

				// A refused token may have expired, so retry at once with a renewed one.
				if (hasCode(error, "not_authenticated") && error !== refusals.at(-1)?.error) {
					refusals.push({ authorization, error });
					this.#login.invalidate(authorization);
					continue;
				}

				if (!(error instanceof UnavailableError) || until?.aborted) throw error;
				if (IN_BROWSER && !this.#hasResponse) await this.#checkOrigin(server);
				if (error.code === "unreachable" || isGatewayError(error.status)) this.#noteUnreachable(server, error);

				if (performance.now() >= deadline) {
					if (!persistent) throw error;
					this.onError(error);
					deadline = performance.now() + Math.max(retryForMs, BACKOFF_MAX_MS);
				}

				onRetry?.();
				notBefore.set(server, performance.now() + (retryAfterMs.get(error) ?? 0));
				server = this.avoid(server);

				const backoff = Math.min(BACKOFF_MAX_MS, BACKOFF_MIN_MS * 2 ** failures) * (0.5 + Math.random() / 2);
				await sleep(Math.max(backoff, (notBefore.get(server) ?? 0) - performance.now()), until);
				signal?.throwIfAborted();
				if (until?.aborted) throw error;
			}
		}
	}

	/**
	 * Sends one request. Returns a successful response, and throws for any other.
	 * @param {Target} target
	 * @param {string} path
	 * @param {string | Uint8Array | undefined} body
	 * @param {AbortSignal} signal
	 * @param {Record<string, string>} [extraHeaders]
	 */
	async fetch({ server, authorization }, path, body, signal, extraHeaders) {
		const type = typeof body === "string" ? "application/json" : "application/octet-stream";
		const headers = { ...(authorization && { authorization }), ...(body && { "content-type": type }), ...extraHeaders };
		const request = { method: body ? "POST" : "GET", headers, body: /** @type {BodyInit} */ (body), signal };

		const response = await fetch(server + path, request).catch((cause) => Promise.reject(unreachable(server, cause)));
		this.#hasResponse = true;
		if (this.#unreachable.size > 0 && !isGatewayError(response.status)) this.#noteResponse();
		this.#hasReachedHark ||= response.headers.get("content-type") === "text/event-stream";

		if (response.ok) return response;
		const error = errorOfResponse(response.status, await response.text().catch(() => ""), server, this.#hasReachedHark);
		retryAfterMs.set(error, Math.min(this.retryForMs, 1000 * Number(response.headers.get("retry-after")) || 0));
		throw error;
	}

	/**
	 * Moves later requests away from a failed node. Returns the node to use instead.
	 * @param {string} server
	 */
	avoid(server) {
		if (this.#server() === server) this.#preferred = (this.#preferred + 1) % this.servers.length;
		return this.#server();
	}

	/**
	 * Returns whether a node responds at all.
	 * @param {string} server
	 * @param {number} timeoutMs
	 * @param {"cors" | "no-cors"} [mode]
	 */
	async responds(server, timeoutMs, mode = "cors") {
		try {
			await (await fetch(`${server}/healthz`, { mode, signal: AbortSignal.timeout(timeoutMs) })).arrayBuffer();
			return true;
		} catch {
			return false;
		}
	}

	/**
	 * @param {string} server
	 * @param {UnavailableError} error
	 */
	#noteUnreachable(server, error) {
		const wasDisconnected = this.#isDisconnected();
		this.#unreachable.add(server);
		if (this.#isDisconnected() && !wasDisconnected) this.#onDisconnect(error);
	}

	#noteResponse() {
		const wasDisconnected = this.#isDisconnected();
		this.#unreachable.clear();
		if (wasDisconnected) this.#onReconnect?.();
	}

	#isDisconnected() {
		return this.servers.every((it) => this.#unreachable.has(it));
	}

	#server() {
		return /** @type {string} */ (this.servers[this.#preferred]);
	}

	/**
	 * Browsers report a refused origin like a node that is down. Only a request without CORS tells them apart.
	 * @param {string} server
	 */
	async #checkOrigin(server) {
		const probe = (/** @type {"cors" | "no-cors"} */ mode) => this.responds(server, PROBE_MS, mode);
		const refusesOrigin = (await probe("no-cors")) && !(await probe("cors")) && (await probe("no-cors"));
		if (refusesOrigin) {
			throw new AuthError(
				"cross_origin",
				`${server} refuses this page: start it with --allow-origin ${location.origin}`,
			);
		}
	}
}

/**
 * @param {string} server
 * @param {number} timeoutMs
 */
export const noResponse = (server, timeoutMs) =>
	new UnavailableError("unreachable", `${server} did not respond within ${Math.round(timeoutMs)} ms`);

/**
 * Wraps an error of `fetch`, whose own message in Node is only "fetch failed".
 * @param {string} server
 * @param {any} cause
 */
export function unreachable(server, cause) {
	if (cause instanceof HarkError) return cause;
	const detail = cause?.cause?.message || cause?.cause?.code || cause?.message;

	if (/CERT|UNABLE_TO_VERIFY/.test(cause?.cause?.code)) {
		const advice = "check the address and NODE_EXTRA_CA_CERTS";
		return new AuthError("untrusted_certificate", `${server}: ${detail}; ${advice}`, { cause });
	}
	return new UnavailableError("unreachable", `the request to ${server} failed: ${detail}`, { cause });
}

/**
 * Returns the base URL of `HOST`, `HOST:PORT` or a URL. Errors omit the text, which may contain a password.
 * @param {string} address
 */
function parseServer(address) {
	const text = address.trim();
	if (text.includes("@")) throw new TypeError("a server's address cannot contain a login: pass `user` and `password`");

	const scheme = IN_BROWSER && location.protocol === "https:" ? "https" : "http";
	const full = text.includes("://") ? text : `${scheme}://${text.replace(/^(\[.*\]|[^:/]+)(?=\/|$)/, "$1:7070")}`;

	try {
		const url = new URL(full);
		if (/^https?:$/.test(url.protocol)) return url.origin + url.pathname.replace(/\/+$/, "");
	} catch {
		// The error below explains the accepted forms.
	}
	throw new TypeError("a server's address must be HOST, HOST:PORT, or a URL with http or https");
}

/**
 * Returns the path of a topic's route.
 * @param {string} topic
 * @param {string} route
 * @param {Record<string, unknown>} [query]
 */
export function topicPath(topic, route, query = {}) {
	const given = Object.entries(query).filter(([, value]) => value != null);
	const search = new URLSearchParams(given.map(([name, value]) => [name, String(value)]));
	return `/topics/${encodeURIComponent(topic)}/${route}${given.length > 0 ? `?${search}` : ""}`;
}
