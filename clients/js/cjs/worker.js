"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.Reject = void 0;
exports.work = work;
const ends_js_1 = require("./ends.js");
const errors_js_1 = require("./errors.js");
const message_js_1 = require("./message.js");
const polling_js_1 = require("./polling.js");
const signals_js_1 = require("./signals.js");
const transaction_js_1 = require("./transaction.js");
const REASON_END = 512;
class Reject extends Error {
    name = "Reject";
}
exports.Reject = Reject;
async function work(connection, topic, group, handler, options) {
    const { concurrency = 1, leaseMs, until, retryDelayMs, onGap, signal } = options;
    if (!Number.isInteger(concurrency) || concurrency < 1)
        throw new TypeError("concurrency must be a positive integer");
    const take = { topic, group, consumer: `js-${(0, message_js_1.randomId)().slice(0, 16)}`, lease_ms: leaseMs };
    const giveBack = async ({ records }) => {
        const leases = records.splice(0).map((it) => it.lease);
        if (leases.length > 0)
            await connection.request("/nack", { group, leases, count: false }).catch(connection.onError);
    };
    const polling = { until: signal, persistent: false, isBrief: until === "end", onLate: giveBack };
    const running = new Set();
    let wake = () => { };
    try {
        while (!signal?.aborted) {
            const page = await (0, polling_js_1.longPoll)(connection, "/take", { ...take, max: concurrency - running.size }, polling);
            if (page?.awaits_topic && !polling.persistent) {
                connection.onError(new errors_js_1.NotFoundError("unknown_topic", `the topic '${topic}' does not exist yet; waiting for it`));
            }
            polling.persistent = true;
            const records = page?.records ?? [];
            if (signal?.aborted)
                await giveBack({ records });
            for (const record of records) {
                const job = runJob(connection, { topic, group, retryDelayMs }, record, handler).catch(connection.onError);
                running.add(job);
                void job.finally(() => {
                    if (running.delete(job))
                        wake();
                });
            }
            for (const gap of page?.gaps ?? []) {
                await (0, polling_js_1.reportGap)(connection, { ...gap, topic }, onGap);
            }
            const mayBeEmpty = until === "end" && page?.records.length === 0 && !signal?.aborted;
            if (mayBeEmpty && (page.awaits_topic || (await (0, ends_js_1.hasFinished)(connection, group, new Map(), signal))))
                return;
            if (running.size >= concurrency) {
                await new Promise((resolve) => {
                    wake = () => resolve(undefined);
                });
            }
        }
    }
    finally {
        await Promise.all(running);
    }
}
async function runJob(connection, { topic, group, retryDelayMs }, record, handler) {
    const lost = new AbortController();
    const job = Object.assign(new message_js_1.Message(topic, record), { attempt: record.attempt, signal: lost.signal });
    const answer = { group, leases: [record.lease] };
    const timeoutMs = Math.min(connection.timeoutMs, Math.max(1000, record.lease_ms / 4));
    let isAnswering = false;
    const stopRenewing = (0, signals_js_1.repeat)(record.lease_ms / 4, async (cancelled) => {
        if (lost.signal.aborted)
            return;
        await connection.request("/extend", answer, { signal: cancelled, timeoutMs }).catch((error) => {
            if ((0, errors_js_1.hasCode)(error, "lease_lost") && !isAnswering)
                lost.abort(error);
        });
    });
    let isAcknowledged = false;
    const onCommitted = () => {
        isAcknowledged = true;
        void stopRenewing();
    };
    transaction_js_1.inputs.set(job, { ack: { group, lease: record.lease }, onCommitted });
    try {
        let path = "/ack";
        let reason;
        try {
            await handler(job);
        }
        catch (error) {
            path = error instanceof Reject ? "/reject" : "/nack";
            reason = reasonOf(error);
            connection.onError(error);
        }
        isAnswering = true;
        const delay_ms = path === "/nack" ? retryDelayMs : undefined;
        if (!isAcknowledged)
            await connection.request(path, { ...answer, reason, delay_ms }, { timeoutMs });
    }
    finally {
        await stopRenewing();
    }
}
function reasonOf(error) {
    let text = describe(error);
    if (error instanceof Error) {
        if (error.cause !== undefined && !(error instanceof errors_js_1.HarkError))
            text += `; caused by ${describe(error.cause)}`;
        const place = error.stack?.match(/^\s+(at .*)$/m)?.[1];
        if (place)
            text += `\n${place.slice(0, 150)}`;
    }
    return (text.length > 2 * REASON_END ? text.slice(0, REASON_END) + text.slice(-REASON_END) : text).toWellFormed();
}
function describe(thrown) {
    try {
        return thrown instanceof Error || typeof thrown !== "object" ? String(thrown) : JSON.stringify(thrown);
    }
    catch {
        return "the handler threw an object that cannot be printed";
    }
}
