"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.PAUSE_MS = void 0;
exports.reserveSlot = reserveSlot;
exports.longPoll = longPoll;
exports.reportGap = reportGap;
const connection_js_1 = require("./connection.js");
const errors_js_1 = require("./errors.js");
const signals_js_1 = require("./signals.js");
const WAIT_MS = 2000;
const GRACE_MS = 200;
exports.PAUSE_MS = 500;
let freeSlots = connection_js_1.IN_BROWSER ? 2 : Infinity;
function reserveSlot() {
    if (freeSlots === 0)
        return undefined;
    freeSlots--;
    return () => {
        freeSlots++;
    };
}
async function longPoll(connection, path, body, { until, persistent, isBrief, onLate }) {
    const release = reserveSlot();
    const cancel = new AbortController();
    const options = { until, persistent, signal: cancel.signal, timeoutMs: WAIT_MS + connection.timeoutMs };
    const waitMs = isBrief ? exports.PAUSE_MS : WAIT_MS;
    const polled = connection.request(path, { ...body, timeout_ms: release ? waitMs : 0 }, options).finally(release);
    let unlisten = () => { };
    const stopped = new Promise((resolve) => {
        unlisten = (0, signals_js_1.onAbort)(until, () => resolve((0, signals_js_1.sleep)(GRACE_MS)));
    });
    try {
        const page = await Promise.race([polled, stopped]);
        if (!page && onLate)
            polled.then(onLate, () => { });
        if (!page && !onLate)
            cancel.abort();
        if (!release && page?.records.length === 0)
            await (0, signals_js_1.sleep)(exports.PAUSE_MS, until);
        return page;
    }
    catch (error) {
        if (!until?.aborted)
            throw error;
    }
    finally {
        unlisten();
    }
}
async function reportGap(connection, gap, onGap) {
    if (onGap) {
        await onGap(gap);
        return;
    }
    const place = `partition ${gap.partition} of topic '${gap.topic}'`;
    connection.onError(new errors_js_1.HarkError("gap", `offsets ${gap.from} to ${gap.to - 1} in ${place} are ${gap.reason}`));
}
