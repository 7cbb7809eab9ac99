"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.TIMER_MAX_MS = void 0;
exports.onAbort = onAbort;
exports.childOf = childOf;
exports.sleep = sleep;
exports.unlessAborted = unlessAborted;
exports.repeat = repeat;
exports.TIMER_MAX_MS = 2 ** 31 - 1;
const listenersOf = new WeakMap();
function onAbort(signal, listener) {
    if (signal?.aborted)
        listener();
    if (!signal || signal.aborted)
        return () => { };
    const listeners = listenersOf.get(signal) ?? new Set();
    if (!listenersOf.has(signal))
        signal.addEventListener("abort", () => listeners.forEach((it) => it()));
    listeners.add(listener);
    listenersOf.set(signal, listeners);
    return () => listeners.delete(listener);
}
function childOf(signal) {
    const child = new AbortController();
    const unlisten = onAbort(signal, () => child.abort(signal?.reason));
    onAbort(child.signal, unlisten);
    return child;
}
async function sleep(ms, signal) {
    const { promise, resolve } = Promise.withResolvers();
    const timer = setTimeout(resolve, ms);
    const unlisten = onAbort(signal, () => resolve(undefined));
    await promise;
    clearTimeout(timer);
    unlisten();
}
function unlessAborted(promise, signal) {
    return new Promise((resolve, reject) => {
        const unlisten = onAbort(signal, () => reject(signal?.reason));
        promise.then(resolve, reject).finally(unlisten);
    });
}
function repeat(intervalMs, task) {
    const cancel = new AbortController();
    const loop = async () => {
        for (;;) {
            await sleep(intervalMs, cancel.signal);
            if (cancel.signal.aborted)
                return;
            await task(cancel.signal);
        }
    };
    const ended = loop();
    return () => {
        cancel.abort();
        return ended;
    };
}
