"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.Login = void 0;
const errors_js_1 = require("./errors.js");
const message_js_1 = require("./message.js");
const RENEW_AFTER = 0.8;
const RENEWAL_PAUSE_MS = 1000;
class Login {
    #source;
    #authorization = "";
    #renewAt = 0;
    #renewal;
    constructor({ token, user, password }) {
        if (token && user)
            throw new TypeError("pass either a token, or a user and a password");
        if (!user !== (password === undefined))
            throw new TypeError("a user needs a password, and a password a user");
        if (typeof token === "function") {
            this.#source = token;
        }
        else if (token) {
            this.#authorization = bearer(token);
        }
        else if (user) {
            this.#authorization = `Basic ${(0, message_js_1.toBase64)((0, message_js_1.toBytes)(`${user}:${password}`))}`;
        }
    }
    async authorization() {
        if (this.#source && Date.now() >= this.#renewAt) {
            this.#renewal ??= this.#renew(this.#source).finally(() => {
                this.#renewal = undefined;
            });
            await this.#renewal;
        }
        return this.#authorization;
    }
    invalidate(refused) {
        if (refused === this.#authorization)
            this.#renewAt = 0;
    }
    async #renew(source) {
        try {
            const token = await source();
            this.#authorization = bearer(token);
            this.#renewAt = Date.now() + Math.max(RENEWAL_PAUSE_MS, RENEW_AFTER * (expiryOf(token) - Date.now()));
        }
        catch (cause) {
            if (!this.#authorization)
                throw cause;
            if (this.#renewAt === 0) {
                throw new errors_js_1.UnavailableError("token_unavailable", `the token function failed: ${cause}`, { cause });
            }
            this.#renewAt = Date.now() + RENEWAL_PAUSE_MS;
        }
    }
}
exports.Login = Login;
function bearer(token) {
    if (typeof token === "string" && /^[!-~]+$/.test(token.trim()))
        return `Bearer ${token.trim()}`;
    throw new TypeError("a token must be a string of ASCII characters without spaces");
}
function expiryOf(token) {
    try {
        const claims = (token.split(".")[1] ?? "").replaceAll("-", "+").replaceAll("_", "/");
        return JSON.parse(atob(claims)).exp * 1000 || Infinity;
    }
    catch {
        return Infinity;
    }
}
