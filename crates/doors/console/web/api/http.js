// Sends calls to the node that served the page.

import { urlOf } from "../text/shell.js";
import { Store } from "./store.js";

/** The node's address, including the path prefix of a proxy. */
export const NODE_URL = new URL("..", location.href).href.replace(/\/\/[^/]*@/, "//");

/** The `authorization` header of all calls. @type {Store<string | null>} */
export const authorization = new Store(/** @type {string | null} */ (null));

/** Counts the failures that suggest a lost connection or an expired login. */
export const sessionFailures = new Store(0);

export class ApiError extends Error {
	/** @param {string} message @param {number} status 0 if the node did not respond. @param {string} code */
	constructor(message, status, code) {
		super(message);
		this.status = status;
		this.code = code;
		/** True if the same call may succeed later. */
		this.isTransient = [0, 401, 408, 429].includes(status) || status >= 500;
	}
}

/** @typedef {{signal?: AbortSignal, timeoutMs?: number, login?: string | null, onWarning?: (text: string) => void}} Options */

/**
 * Returns the response to `call`, or throws an `ApiError`. `login` replaces the session's authorization.
 * @template T @param {Call<T>} call @param {Options} options @returns {Promise<T>}
 */
export async function send(call, { signal, timeoutMs = 30_000, login, onWarning } = {}) {
	const timeout = AbortSignal.timeout(timeoutMs);
	let response, body;
	try {
		response = await request(call, signal ? AbortSignal.any([signal, timeout]) : timeout, login);
		body = await response.json();
	} catch {
		signal?.throwIfAborted();
	}
	if (response?.ok && body) {
		const warning = response.headers.get("hark-warning");
		if (warning) onWarning?.(warning);
		return body;
	}
	throw login === undefined ? refusalOf(response, body?.error) : errorOf(response, body?.error);
}

/** Returns the response as soon as its head has arrived. @param {Call} call @param {AbortSignal} signal */
export function request(call, signal, login = authorization.value) {
	// With this header, the node does not make the browser open its own password dialog.
	const headers = new Headers({ "x-requested-with": "hark-console" });
	if (login) headers.set("authorization", login);
	if (call.body) headers.set("content-type", "application/json");
	const body = JSON.stringify(call.body);
	return fetch(urlOf(call, NODE_URL), { method: call.method, headers, body, signal, cache: "no-store" });
}

/** Like `errorOf`, but has the session checked if the error may concern it. @type {typeof errorOf} */
export function refusalOf(response, body) {
	const error = errorOf(response, body);
	if (error.status === 0 || error.status === 401) sessionFailures.set(sessionFailures.value + 1);
	return error;
}

/** @param {Response | undefined} response @param {{code?: string, message?: string} | undefined} error */
export function errorOf(response, error) {
	if (response && error?.code && error.message) return new ApiError(error.message, response.status, error.code);
	if (!response || response.ok || response.status >= 500) return new ApiError("the node does not respond", 0, "");
	return new ApiError(`a proxy refused the request with status ${response.status}`, response.status, "");
}
