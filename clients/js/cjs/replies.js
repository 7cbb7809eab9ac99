"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.replying = exports.RETRY_DELAY_MS = void 0;
exports.request = request;
const cursor_js_1 = require("./cursor.js");
const errors_js_1 = require("./errors.js");
const message_js_1 = require("./message.js");
const signals_js_1 = require("./signals.js");
const subscription_js_1 = require("./subscription.js");
const topics_js_1 = require("./topics.js");
const worker_js_1 = require("./worker.js");
const RETENTION_MS = 3_600_000;
const ATTEMPTS = 3;
exports.RETRY_DELAY_MS = 200;
async function request(hark, connection, topic, value, options) {
    (0, message_js_1.checkOptions)(options, "headers timeoutMs signal");
    const { headers, timeoutMs = 30_000 } = options;
    const ended = (0, signals_js_1.childOf)(options.signal);
    const expire = () => ended.abort(new errors_js_1.TimeoutError("timeout", `no reply arrived within ${timeoutMs} ms`));
    const timer = setTimeout(expire, Math.min(timeoutMs, signals_js_1.TIMER_MAX_MS));
    try {
        const inbox = { key: (0, message_js_1.randomId)(), signal: ended.signal };
        const replies = await subscription_js_1.Subscription.open(connection, `${topic}.replies`, inbox);
        if ((0, cursor_js_1.awaitsTopic)(replies.cursor)) {
            const settings = { retentionMs: RETENTION_MS, signal: ended.signal };
            await Promise.allSettled([topic, `${topic}.replies`].map((it) => (0, topics_js_1.createTopic)(connection, it, settings, 0)));
        }
        await hark.publish(topic, value, { ...inbox, headers });
        const reply = ((await replies.next()).value);
        const { rejected } = reply.headers;
        if (rejected)
            throw new errors_js_1.InvalidError(rejected === "failed" ? "responder_failed" : "rejected", reply.text);
        return reply;
    }
    finally {
        clearTimeout(timer);
        ended.abort();
    }
}
const replying = (hark, connection, topic, handler) => async (job) => {
    const send = (value, rejected) => hark.publish(`${topic}.replies`, value, { key: job.key, headers: rejected ? { rejected } : {} });
    let value;
    let rejected;
    try {
        value = (await handler(job)) ?? null;
    }
    catch (error) {
        const isRejected = error instanceof worker_js_1.Reject;
        if (!isRejected && job.attempt < ATTEMPTS)
            throw error;
        if (!isRejected)
            connection.onError(error);
        value = isRejected ? error.message : String(error);
        rejected = isRejected ? "true" : "failed";
    }
    try {
        await send(value, rejected);
    }
    catch (error) {
        if (error instanceof errors_js_1.HarkError && !(error instanceof errors_js_1.InvalidError))
            throw error;
        connection.onError(error);
        await send(`the reply cannot be published: ${error}`, "true");
    }
};
exports.replying = replying;
