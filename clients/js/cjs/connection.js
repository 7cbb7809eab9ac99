"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.noResponse = exports.Connection = exports.IN_BROWSER = void 0;
exports.unreachable = unreachable;
exports.topicPath = topicPath;
const errors_js_1 = require("./errors.js");
const login_js_1 = require("./login.js");
const signals_js_1 = require("./signals.js");
exports.IN_BROWSER = "isSecureContext" in globalThis && "location" in globalThis && !("Deno" in globalThis);
const BACKOFF_MIN_MS = 50;
const BACKOFF_MAX_MS = 2000;
const PROBE_MS = 2000;
const UPLOAD_BYTES_PER_MS = 64;
const retryAfterMs = new WeakMap();
const isGatewayError = (status) => status === 502 || status === 504;
class Connection {
    #login;
    #preferred = 0;
    #hasResponse = false;
    #hasReachedHark = false;
    #unreachable = new Set();
    #onDisconnect;
    #onReconnect;
    constructor(servers, options) {
        const addresses = [servers].flat().flatMap((it) => it.split(","));
        this.servers = addresses.filter((it) => it.trim()).map(parseServer);
        if (this.servers.length === 0)
            throw new TypeError("the list of servers is empty");
        this.timeoutMs = Math.min(options.timeoutMs ?? 10_000, signals_js_1.TIMER_MAX_MS / 2) | 0;
        this.retryForMs = options.retryForMs ?? 60_000;
        if (!(this.timeoutMs > 0 && this.retryForMs >= 0)) {
            throw new TypeError("timeoutMs and retryForMs must be durations");
        }
        this.onError = options.onError ?? ((error) => console.warn("hark:", error));
        this.#onDisconnect = options.onDisconnect ?? this.onError;
        this.#onReconnect = options.onReconnect;
        this.#login = new login_js_1.Login(options);
    }
    request(path, body, options = {}) {
        const content = body instanceof Uint8Array ? body : body && JSON.stringify(body);
        const timeoutMs = (options.timeoutMs ?? this.timeoutMs) + (content?.length ?? 0) / UPLOAD_BYTES_PER_MS;
        return this.retry(options, async (target) => {
            const attempt = new AbortController();
            const unlisten = (0, signals_js_1.onAbort)(options.signal, () => attempt.abort());
            const timer = setTimeout(() => attempt.abort((0, exports.noResponse)(target.server, timeoutMs)), timeoutMs);
            try {
                const response = await this.fetch(target, path, content, attempt.signal, options.headers);
                const text = await response.text().catch((cause) => Promise.reject(unreachable(target.server, cause)));
                const answer = (0, errors_js_1.parseJson)(text);
                if (!answer)
                    throw (0, errors_js_1.errorOfResponse)(response.status, text, target.server, this.#hasReachedHark);
                this.#hasReachedHark = true;
                return answer;
            }
            finally {
                clearTimeout(timer);
                unlisten();
            }
        });
    }
    async retry({ signal, until = signal, retryForMs = this.retryForMs, persistent, onRetry }, attempt) {
        const notBefore = new Map();
        const refusals = [];
        let deadline = performance.now() + retryForMs;
        let server = this.#server();
        for (let failures = 0;; failures++) {
            signal?.throwIfAborted();
            let authorization = "";
            try {
                authorization = await (0, signals_js_1.unlessAborted)(this.#login.authorization(), signal);
                const refusal = refusals.at(-1);
                if (refusal?.authorization === authorization || refusals.length > 2)
                    throw refusal?.error;
                return await attempt({ server, authorization });
            }
            catch (error) {
                signal?.throwIfAborted();
                if ((0, errors_js_1.hasCode)(error, "not_authenticated") && error !== refusals.at(-1)?.error) {
                    refusals.push({ authorization, error });
                    this.#login.invalidate(authorization);
                    continue;
                }
                if (!(error instanceof errors_js_1.UnavailableError) || until?.aborted)
                    throw error;
                if (exports.IN_BROWSER && !this.#hasResponse)
                    await this.#checkOrigin(server);
                if (error.code === "unreachable" || isGatewayError(error.status))
                    this.#noteUnreachable(server, error);
                if (performance.now() >= deadline) {
                    if (!persistent)
                        throw error;
                    this.onError(error);
                    deadline = performance.now() + Math.max(retryForMs, BACKOFF_MAX_MS);
                }
                onRetry?.();
                notBefore.set(server, performance.now() + (retryAfterMs.get(error) ?? 0));
                server = this.avoid(server);
                const backoff = Math.min(BACKOFF_MAX_MS, BACKOFF_MIN_MS * 2 ** failures) * (0.5 + Math.random() / 2);
                await (0, signals_js_1.sleep)(Math.max(backoff, (notBefore.get(server) ?? 0) - performance.now()), until);
                signal?.throwIfAborted();
                if (until?.aborted)
                    throw error;
            }
        }
    }
    async fetch({ server, authorization }, path, body, signal, extraHeaders) {
        const type = typeof body === "string" ? "application/json" : "application/octet-stream";
        const headers = { ...(authorization && { authorization }), ...(body && { "content-type": type }), ...extraHeaders };
        const request = { method: body ? "POST" : "GET", headers, body: (body), signal };
        const response = await fetch(server + path, request).catch((cause) => Promise.reject(unreachable(server, cause)));
        this.#hasResponse = true;
        if (this.#unreachable.size > 0 && !isGatewayError(response.status))
            this.#noteResponse();
        this.#hasReachedHark ||= response.headers.get("content-type") === "text/event-stream";
        if (response.ok)
            return response;
        const error = (0, errors_js_1.errorOfResponse)(response.status, await response.text().catch(() => ""), server, this.#hasReachedHark);
        retryAfterMs.set(error, Math.min(this.retryForMs, 1000 * Number(response.headers.get("retry-after")) || 0));
        throw error;
    }
    avoid(server) {
        if (this.#server() === server)
            this.#preferred = (this.#preferred + 1) % this.servers.length;
        return this.#server();
    }
    async responds(server, timeoutMs, mode = "cors") {
        try {
            await (await fetch(`${server}/healthz`, { mode, signal: AbortSignal.timeout(timeoutMs) })).arrayBuffer();
            return true;
        }
        catch {
            return false;
        }
    }
    #noteUnreachable(server, error) {
        const wasDisconnected = this.#isDisconnected();
        this.#unreachable.add(server);
        if (this.#isDisconnected() && !wasDisconnected)
            this.#onDisconnect(error);
    }
    #noteResponse() {
        const wasDisconnected = this.#isDisconnected();
        this.#unreachable.clear();
        if (wasDisconnected)
            this.#onReconnect?.();
    }
    #isDisconnected() {
        return this.servers.every((it) => this.#unreachable.has(it));
    }
    #server() {
        return (this.servers[this.#preferred]);
    }
    async #checkOrigin(server) {
        const probe = (mode) => this.responds(server, PROBE_MS, mode);
        const refusesOrigin = (await probe("no-cors")) && !(await probe("cors")) && (await probe("no-cors"));
        if (refusesOrigin) {
            throw new errors_js_1.AuthError("cross_origin", `${server} refuses this page: start it with --allow-origin ${location.origin}`);
        }
    }
}
exports.Connection = Connection;
const noResponse = (server, timeoutMs) => new errors_js_1.UnavailableError("unreachable", `${server} did not respond within ${Math.round(timeoutMs)} ms`);
exports.noResponse = noResponse;
function unreachable(server, cause) {
    if (cause instanceof errors_js_1.HarkError)
        return cause;
    const detail = cause?.cause?.message || cause?.cause?.code || cause?.message;
    if (/CERT|UNABLE_TO_VERIFY/.test(cause?.cause?.code)) {
        const advice = "check the address and NODE_EXTRA_CA_CERTS";
        return new errors_js_1.AuthError("untrusted_certificate", `${server}: ${detail}; ${advice}`, { cause });
    }
    return new errors_js_1.UnavailableError("unreachable", `the request to ${server} failed: ${detail}`, { cause });
}
function parseServer(address) {
    const text = address.trim();
    if (text.includes("@"))
        throw new TypeError("a server's address cannot contain a login: pass `user` and `password`");
    const scheme = exports.IN_BROWSER && location.protocol === "https:" ? "https" : "http";
    const full = text.includes("://") ? text : `${scheme}://${text.replace(/^(\[.*\]|[^:/]+)(?=\/|$)/, "$1:7070")}`;
    try {
        const url = new URL(full);
        if (/^https?:$/.test(url.protocol))
            return url.origin + url.pathname.replace(/\/+$/, "");
    }
    catch {
    }
    throw new TypeError("a server's address must be HOST, HOST:PORT, or a URL with http or https");
}
function topicPath(topic, route, query = {}) {
    const given = Object.entries(query).filter(([, value]) => value != null);
    const search = new URLSearchParams(given.map(([name, value]) => [name, String(value)]));
    return `/topics/${encodeURIComponent(topic)}/${route}${given.length > 0 ? `?${search}` : ""}`;
}
