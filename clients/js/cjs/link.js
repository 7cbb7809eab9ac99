"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.openLink = openLink;
exports.watchLink = watchLink;
const connection_js_1 = require("./connection.js");
const errors_js_1 = require("./errors.js");
const polling_js_1 = require("./polling.js");
const signals_js_1 = require("./signals.js");
const streams_js_1 = require("./streams.js");
const PROBE_AFTER_MS = 5000;
const SILENCE_MAX_MS = 50_000;
const UNAVAILABLE_MAX_MS = 5000;
async function openLink(connection, target, request) {
    const { server } = target;
    const controller = (0, signals_js_1.childOf)(request.signal);
    const timer = setTimeout(() => controller.abort((0, connection_js_1.noResponse)(server, connection.timeoutMs)), connection.timeoutMs);
    try {
        const body = JSON.stringify({ ...request.position, ...request.filter });
        const response = await connection.fetch(target, (0, connection_js_1.topicPath)(request.topic, "stream"), body, controller.signal);
        const events = (0, streams_js_1.readEvents)(response, server);
        const first = [];
        while (!first[0]?.cursor) {
            const { done, value } = await events.next();
            if (done)
                throw (0, connection_js_1.unreachable)(server, new Error("the stream ended before its first event"));
            first.push(...value);
        }
        clearTimeout(timer);
        const start = first[0].cursor;
        const socketLink = connection_js_1.IN_BROWSER && (await openSocketLink(connection, target, request, start));
        if (socketLink) {
            controller.abort();
            return socketLink;
        }
        const release = (0, polling_js_1.reserveSlot)();
        if (release)
            (0, signals_js_1.onAbort)(controller.signal, release);
        return { server, start, frames: prepend(first, events), controller, isBrief: !release };
    }
    catch (error) {
        controller.abort();
        throw error;
    }
    finally {
        clearTimeout(timer);
    }
}
async function openSocketLink(connection, target, { topic, filter, signal }, start) {
    const controller = (0, signals_js_1.childOf)(signal);
    const timer = setTimeout(() => controller.abort(), connection.timeoutMs);
    const frames = await (0, streams_js_1.openSocket)(target, topic, { cursor: start, ...filter }, controller.signal).catch(() => undefined);
    clearTimeout(timer);
    if (!frames)
        controller.abort();
    return frames && { server: target.server, start, frames, controller, isBrief: false };
}
async function* watchLink(connection, { server, frames, controller, isBrief }) {
    const canFailOver = connection.servers.length > 1;
    const failOver = () => {
        connection.avoid(server);
        controller.abort();
    };
    let waitingSince = Infinity;
    const silentMs = () => performance.now() - waitingSince;
    const intervalMs = isBrief ? polling_js_1.PAUSE_MS : Math.min(PROBE_AFTER_MS, connection.timeoutMs);
    const stopProbing = (0, signals_js_1.repeat)(intervalMs, async () => {
        if (silentMs() < intervalMs / 2)
            return;
        if (isBrief || silentMs() > SILENCE_MAX_MS) {
            controller.abort();
            return;
        }
        if (!canFailOver)
            return;
        const since = waitingSince;
        const responds = await connection.responds(server, connection.timeoutMs);
        if (!responds && since === waitingSince)
            failOver();
    });
    let isolation;
    (0, signals_js_1.onAbort)(controller.signal, () => {
        void stopProbing();
        clearTimeout(isolation);
    });
    try {
        const began = performance.now();
        waitingSince = began;
        for await (const received of frames) {
            waitingSince = Infinity;
            const unavailable = received.findLast((it) => it.unavailable)?.unavailable;
            if (unavailable)
                clearTimeout(isolation);
            const suspectsIsolation = unavailable?.length && canFailOver && !controller.signal.aborted;
            if (suspectsIsolation)
                isolation = setTimeout(failOver, UNAVAILABLE_MAX_MS);
            yield received;
            const error = received.find((it) => it.error)?.error;
            if (error) {
                onStreamError(connection, server, error);
                return;
            }
            waitingSince = performance.now();
            const hasUsedItsTurn = isBrief && waitingSince - began > polling_js_1.PAUSE_MS;
            if (hasUsedItsTurn && received.at(-1)?.cursor)
                return;
        }
    }
    catch (error) {
        if (!(0, errors_js_1.hasCode)(error, "unreachable"))
            throw error;
    }
    finally {
        controller.abort();
    }
}
function onStreamError(connection, server, { code, message }) {
    if (code === "not_authenticated" || code === "not_authorized")
        return;
    connection.avoid(server);
    connection.onError(new errors_js_1.UnavailableError(code, message));
}
async function* prepend(first, rest) {
    yield first;
    yield* rest;
}
