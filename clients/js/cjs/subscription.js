"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.startText = exports.Subscription = void 0;
const ends_js_1 = require("./ends.js");
const errors_js_1 = require("./errors.js");
const link_js_1 = require("./link.js");
const message_js_1 = require("./message.js");
const polling_js_1 = require("./polling.js");
const signals_js_1 = require("./signals.js");
const RECONNECT_PAUSE_MS = 500;
const CATCH_UP_RECORDS = 1000;
class Subscription {
    #connection;
    #topic;
    #options;
    #messages = this.#read();
    #ended;
    #isClosed = false;
    #cursor;
    #link;
    #unread;
    constructor(connection, topic, options) {
        this.#connection = connection;
        this.#topic = topic;
        this.#options = options;
        this.#cursor = options.cursor ?? "";
        this.#ended = (0, signals_js_1.childOf)(options.signal);
    }
    static async open(connection, topic, options, closed) {
        const subscription = new Subscription(connection, topic, options);
        const close = () => (options.until ? subscription.#ended.abort((0, errors_js_1.clientClosed)()) : subscription.close());
        (0, signals_js_1.onAbort)(subscription.#ended.signal, (0, signals_js_1.onAbort)(closed, close));
        try {
            if (!options.cursor && (options.start ?? "latest") === "latest")
                await subscription.#findEnd();
            const link = await subscription.#connect(false);
            if (link.isBrief || options.until)
                link.controller.abort();
            return subscription;
        }
        catch (error) {
            subscription.close();
            throw error;
        }
    }
    get cursor() {
        return this.#cursor;
    }
    async snapshot() {
        this.#link?.controller.abort();
        this.#link = undefined;
        this.#messages = this.#read();
        const messages = [];
        let cursor = this.#cursor;
        for await (const page of this.#pagesUpToEnd()) {
            for (const record of page.records)
                messages.push(new message_js_1.Message(this.#topic, record));
            cursor = page.cursor;
        }
        this.#unread = undefined;
        this.#cursor = cursor;
        return messages;
    }
    close() {
        this.#isClosed = true;
        this.#ended.abort();
    }
    async next() {
        const { timeoutMs = Infinity } = this.#options;
        const expire = () => this.#ended.abort(new errors_js_1.TimeoutError("timeout", `no message arrived within ${timeoutMs} ms`));
        const timer = timeoutMs > signals_js_1.TIMER_MAX_MS ? undefined : setTimeout(expire, timeoutMs);
        try {
            const next = await this.#messages.next();
            if (next.done)
                this.close();
            return next;
        }
        catch (error) {
            if (this.#isClosed)
                return { done: true, value: undefined };
            this.close();
            throw error;
        }
        finally {
            clearTimeout(timer);
        }
    }
    async return() {
        this.close();
        return { done: true, value: undefined };
    }
    [Symbol.asyncIterator]() {
        return this;
    }
    async *#read() {
        yield* this.#options.until ? this.#readUpToEnd() : this.#follow();
    }
    async *#readUpToEnd() {
        for await (const page of this.#pagesUpToEnd()) {
            this.#unread = page;
            for (let record; (record = page.records.shift());) {
                this.#ended.signal.throwIfAborted();
                if (page.records.length === 0)
                    this.#cursor = page.cursor;
                yield Object.assign(new message_js_1.Message(this.#topic, record), { cursor: this.#cursor });
            }
            this.#unread = undefined;
            this.#cursor = page.cursor;
        }
    }
    async *#pagesUpToEnd() {
        const { signal } = this.#ended;
        const cursor = this.#unread?.cursor ?? this.#cursor;
        const body = { ...this.#filter(), ...(0, ends_js_1.namingTopics)(this.#topic), cursor, max: CATCH_UP_RECORDS };
        if (this.#unread)
            yield this.#unread;
        let goal;
        for (;;) {
            const page = await this.#connection.request("/poll", body, { signal });
            for (const gap of page.gaps ?? [])
                await this.#reportGap(gap);
            goal ??= new ends_js_1.ReadGoal(this.#connection, (0, ends_js_1.topicsIn)(this.#topic, page), signal, this.#options.start === "last-per-key");
            const isLast = await goal.isReached(page);
            yield page;
            if (isLast)
                return;
            body.cursor = page.cursor;
        }
    }
    async *#follow() {
        const { signal } = this.#ended;
        for (;;) {
            const link = this.#link ?? (await this.#connect(true));
            const first = this.#cursor;
            let burst = [];
            for await (const frames of (0, link_js_1.watchLink)(this.#connection, link)) {
                for (const frame of frames) {
                    burst.push(frame);
                    if (!frame.cursor)
                        continue;
                    for (const { record, gap, cursor } of burst) {
                        signal.throwIfAborted();
                        if (gap)
                            await this.#reportGap(gap);
                        this.#cursor = cursor ?? this.#cursor;
                        if (record)
                            yield Object.assign(new message_js_1.Message(this.#topic, record), { cursor: this.#cursor });
                    }
                    burst = [];
                }
            }
            this.#link = undefined;
            if (link.isBrief || this.#cursor === first)
                await (0, signals_js_1.sleep)(RECONNECT_PAUSE_MS * (0.5 + Math.random()), signal);
        }
    }
    #reportGap(gap) {
        return (0, polling_js_1.reportGap)(this.#connection, { ...gap, topic: gap.topic ?? this.#topic }, this.#options.onGap);
    }
    async #findEnd() {
        const connection = this.#connection;
        const { signal } = this.#ended;
        const body = { ...this.#parameters(), topic: this.#topic, timeout_ms: 0, max: 1 };
        const deadline = performance.now() + connection.retryForMs;
        for (;;) {
            const { cursor, unavailable = [] } = await connection.request("/poll", body, { signal });
            if (unavailable.length === 0) {
                this.#cursor = cursor;
                return;
            }
            if (performance.now() > deadline)
                throw new errors_js_1.UnavailableError("leader_unavailable", unavailable[0].reason);
            await (0, signals_js_1.sleep)(polling_js_1.PAUSE_MS, signal);
        }
    }
    async #connect(persistent) {
        const { signal } = this.#ended;
        const connection = this.#connection;
        this.#link = await connection.retry({ signal, persistent }, async (target) => {
            const request = { topic: this.#topic, position: this.#position(), filter: this.#filter(), signal };
            const link = await (0, link_js_1.openLink)(connection, target, request);
            this.#cursor = link.start;
            return link;
        });
        return this.#link;
    }
    #parameters() {
        return { ...this.#position(), ...this.#filter() };
    }
    #position() {
        return this.#cursor ? { cursor: this.#cursor } : { from: (0, exports.startText)(this.#options.start) };
    }
    #filter() {
        return { ...(0, message_js_1.keyFields)(this.#options.key), key_prefix: this.#options.keyPrefix };
    }
}
exports.Subscription = Subscription;
const startText = (start) => (start instanceof Date ? start.toISOString() : start?.toString());
exports.startText = startText;
