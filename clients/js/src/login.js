import { UnavailableError } from "./errors.js";
import { toBase64, toBytes } from "./message.js";

/** @typedef {{token?: string | (() => string | Promise<string>), user?: string, password?: string}} LoginOptions */

/** The share of a JWT's remaining life after which it is renewed. */
const RENEW_AFTER = 0.8;
const RENEWAL_PAUSE_MS = 1000;

/** The credentials of a client. Concurrent requests share one call of the token function. */
export class Login {
	#source;
	#authorization = "";
	#renewAt = 0;
	/** @type {Promise<void> | undefined} */
	#renewal;

	/** @param {LoginOptions} options */
	constructor({ token, user, password }) {
		if (token && user) throw new TypeError("pass either a token, or a user and a password");
		if (!user !== (password === undefined)) throw new TypeError("a user needs a password, and a password a user");

		if (typeof token === "function") {
			this.#source = token;
		} else if (token) {
			this.#authorization = bearer(token);
		} else if (user) {
			this.#authorization = `Basic ${toBase64(toBytes(`${user}:${password}`))}`;
		}
	}

	/** Returns the value of the header `authorization`, which is empty without a login. */
	async authorization() {
		if (this.#source && Date.now() >= this.#renewAt) {
			this.#renewal ??= this.#renew(this.#source).finally(() => {
				this.#renewal = undefined;
			});
			await this.#renewal;
		}
		return this.#authorization;
	}

	/**
	 * Makes the next request renew a token that a node has refused.
	 * @param {string} refused
	 */
	invalidate(refused) {
		if (refused === this.#authorization) this.#renewAt = 0;
	}

	/** @param {() => string | Promise<string>} source */
	async #renew(source) {
		try {
			const token = await source();
			this.#authorization = bearer(token);
			this.#renewAt = Date.now() + Math.max(RENEWAL_PAUSE_MS, RENEW_AFTER * (expiryOf(token) - Date.now()));
		} catch (cause) {
			// A first failure is probably a mistake, and a later one an outage of the identity provider.
			if (!this.#authorization) throw cause;
			if (this.#renewAt === 0) {
				throw new UnavailableError("token_unavailable", `the token function failed: ${cause}`, { cause });
			}

			// No node has refused the old token, so keep using it, and try to renew it again soon.
			this.#renewAt = Date.now() + RENEWAL_PAUSE_MS;
		}
	}
}

/**
 * Checks the token here, because the error of `fetch` would print it.
 * @param {unknown} token
 */
function bearer(token) {
	if (typeof token === "string" && /^[!-~]+$/.test(token.trim())) return `Bearer ${token.trim()}`;
	throw new TypeError("a token must be a string of ASCII characters without spaces");
}

/**
 * Returns the time at which a JWT expires, and infinity for other tokens.
 * @param {string} token
 */
function expiryOf(token) {
	try {
		const claims = (token.split(".")[1] ?? "").replaceAll("-", "+").replaceAll("_", "/");
		return JSON.parse(atob(claims)).exp * 1000 || Infinity;
	} catch {
		return Infinity;
	}
}
