"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.Consumer = void 0;
const ends_js_1 = require("./ends.js");
const errors_js_1 = require("./errors.js");
const message_js_1 = require("./message.js");
const polling_js_1 = require("./polling.js");
const signals_js_1 = require("./signals.js");
const subscription_js_1 = require("./subscription.js");
const transaction_js_1 = require("./transaction.js");
const BATCH_MS = 1000;
const BATCH_RECORDS_MAX = 500;
const isOutdated = (error) => (0, errors_js_1.hasCode)(error, "rebalanced", "not_a_member", "commit_conflict");
class Consumer {
    #connection;
    #topic;
    #options;
    #member;
    #session;
    #batchSize;
    #max;
    #cursor;
    #handled = new Map();
    #usesTransactions = false;
    #isLost = false;
    #heartbeat = Promise.resolve();
    constructor(connection, topic, group, options, batchSize) {
        this.#batchSize = batchSize;
        this.#max = batchSize ?? 1;
        this.#connection = connection;
        this.#topic = topic;
        this.#options = options;
        this.#member = { group, consumer: `js-${(0, message_js_1.randomId)().slice(0, 16)}` };
        this.#session = { ...this.#member, topic, session_timeout_ms: options.sessionTimeoutMs ?? 10_000 };
    }
    async run(handler) {
        const { signal, start, until } = this.#options;
        const ends = until === "end" ? await this.#fetchEnds() : undefined;
        if (ends?.size === 0)
            return;
        let persistent = false;
        try {
            while (!signal?.aborted) {
                try {
                    const body = { ...this.#session, from: (0, subscription_js_1.startText)(start), cursor: this.#cursor, max: this.#max };
                    const page = await (0, polling_js_1.longPoll)(this.#connection, "/poll", body, { until: signal, persistent, isBrief: !!ends });
                    persistent = true;
                    if (ends && page?.generation > 0 && (await (0, ends_js_1.hasFinished)(this.#connection, this.#member.group, ends, signal)))
                        return;
                    if (page)
                        await this.#handlePage(page, handler);
                }
                catch (error) {
                    if (!isOutdated(error))
                        throw error;
                    this.#cursor = undefined;
                }
                await this.#commitHandled();
            }
        }
        finally {
            await this.#commitHandled();
            if (this.#cursor)
                await this.#tryRequest("/commit", { ...this.#member, cursor: this.#cursor });
            await this.#connection.request("/unsubscribe", this.#member, { retryForMs: BATCH_MS }).catch(() => { });
        }
    }
    async #fetchEnds() {
        const { signal } = this.#options;
        const polled = await this.#connection.request("/poll", { ...(0, ends_js_1.namingTopics)(this.#topic), max: 1 }, { signal });
        const ends = new Map();
        for (const topic of (0, ends_js_1.topicsIn)(this.#topic, polled)) {
            const end = await (0, ends_js_1.fetchEnd)(this.#connection, topic, signal);
            if (end)
                ends.set(topic, end);
        }
        return ends;
    }
    async #handlePage(page, handler) {
        const { signal, onGap } = this.#options;
        const committed = page.from ?? this.#cursor;
        const began = performance.now();
        this.#cursor = undefined;
        this.#isLost = false;
        let isCommitted = false;
        const stopHeartbeats = (0, signals_js_1.repeat)(this.#session.session_timeout_ms / 4, (cancelled) => {
            this.#heartbeat = this.#sendHeartbeat(committed, cancelled);
            return this.#heartbeat;
        });
        try {
            for (const gap of page.gaps ?? []) {
                await (0, polling_js_1.reportGap)(this.#connection, { ...gap, topic: gap.topic ?? this.#topic }, onGap);
            }
            const messages = page.records.map((it) => new message_js_1.Message(this.#topic, it));
            const size = this.#batchSize ?? 1;
            for (let done = 0; done < messages.length; done += size) {
                if (signal?.aborted || this.#isLost)
                    return;
                if (done > 0 && performance.now() - began > 2 * BATCH_MS)
                    return this.#resize(done, began);
                const part = messages.slice(done, done + size);
                const outcome = await this.#handleMessages(page, part, handler);
                if (outcome === "failed")
                    return;
                isCommitted = outcome === "committed";
                for (const it of part)
                    this.#handled.set(`${it.topic}/${it.partition}`, it);
            }
        }
        finally {
            await stopHeartbeats();
        }
        this.#handled.clear();
        if (!isCommitted)
            this.#cursor = page.cursor;
        this.#resize(page.records.length, began);
    }
    #resize(count, began) {
        if (count === 0 || this.#usesTransactions || this.#batchSize)
            return;
        const fitting = Math.ceil((count * BATCH_MS) / (performance.now() - began + 1));
        this.#max = Math.min(fitting, 4 * this.#max, BATCH_RECORDS_MAX);
    }
    async #handleMessages({ records, from, cursor }, messages, handler) {
        let outcome = (undefined);
        const last = messages.at(-1);
        if (from && last) {
            transaction_js_1.inputs.set(last, {
                prepareCommit: async () => {
                    this.#usesTransactions = true;
                    this.#max = this.#batchSize ?? 1;
                    await this.#heartbeat;
                    if (records.length > messages.length)
                        throw new errors_js_1.ConflictError("commit_conflict", "the message is delivered again, alone");
                    return { group: this.#member.group, from, cursor };
                },
                onCommitted: () => {
                    outcome = "committed";
                },
                onFailed: (error) => {
                    if (isOutdated(error) || error instanceof errors_js_1.UnavailableError)
                        outcome = "failed";
                },
            });
        }
        try {
            await handler(messages);
        }
        catch (error) {
            if (outcome !== "failed")
                throw error;
            if (!isOutdated(error))
                this.#connection.onError(error);
        }
        return outcome;
    }
    async #sendHeartbeat(cursor, until) {
        const options = {
            until,
            timeoutMs: Math.min(this.#connection.timeoutMs, Math.max(1000, this.#session.session_timeout_ms / 4)),
        };
        try {
            if (cursor && !this.#usesTransactions) {
                await this.#connection.request("/commit", { ...this.#member, cursor }, options);
            }
            else {
                await this.#connection.request("/subscribe", this.#session, options);
            }
        }
        catch (error) {
            this.#isLost ||= isOutdated(error);
        }
    }
    async #commitHandled() {
        const handled = [...this.#handled.values()];
        this.#handled.clear();
        for (const { topic, partition, offset } of handled) {
            const read = { topic, partition: `${partition}`, from: `${offset}`, max: 1, timeout_ms: 0 };
            const page = await this.#tryRequest("/poll", read);
            if (page?.records[0]?.offset !== offset)
                return;
            if (!(await this.#tryRequest("/commit", { ...this.#member, cursor: page.cursor })))
                return;
        }
    }
    #tryRequest(path, body) {
        const connection = this.#connection;
        const options = { retryForMs: Math.min(connection.retryForMs, this.#session.session_timeout_ms) };
        return connection.request(path, body, options).catch((error) => {
            connection.onError(error);
        });
    }
}
exports.Consumer = Consumer;
