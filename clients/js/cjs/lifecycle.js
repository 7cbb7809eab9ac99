"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.Lifecycle = void 0;
const errors_js_1 = require("./errors.js");
const signals_js_1 = require("./signals.js");
class Lifecycle {
    #closing = new AbortController();
    #closed = new AbortController();
    #handlers = 0;
    #readers = new Set();
    get closed() {
        return this.#closed.signal;
    }
    checkOpen() {
        if (this.closed.aborted)
            throw (0, errors_js_1.clientClosed)();
    }
    close() {
        this.#closing.abort();
        if (this.#handlers === 0)
            this.#closed.abort();
    }
    async untilReadersEnd(limitMs) {
        const ended = new AbortController();
        void Promise.allSettled(this.#readers).then(() => ended.abort());
        await (0, signals_js_1.sleep)(Math.min(limitMs, signals_js_1.TIMER_MAX_MS), ended.signal);
    }
    async intake(signal, read) {
        this.checkOpen();
        const ended = (0, signals_js_1.childOf)(signal);
        const unlisten = (0, signals_js_1.onAbort)(this.#closing.signal, () => ended.abort());
        const reader = read(ended.signal);
        this.#readers.add(reader);
        try {
            await reader;
        }
        catch (error) {
            if (!ended.signal.aborted || error !== ended.signal.reason)
                throw error;
        }
        finally {
            this.#readers.delete(reader);
            unlisten();
            ended.abort();
        }
    }
    counted(handler) {
        return async (input) => {
            this.#handlers++;
            try {
                return await handler(input);
            }
            finally {
                this.#handlers--;
                if (this.#closing.signal.aborted)
                    this.close();
            }
        };
    }
}
exports.Lifecycle = Lifecycle;
