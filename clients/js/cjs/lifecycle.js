"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.Lifecycle = void 0;
const errors_js_1 = require("./errors.js");
const signals_js_1 = require("./signals.js");
class Lifecycle {
    #closing = new AbortController();
    #closed = new AbortController();
    #handlers = 0;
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
    async intake(signal, read) {
        this.checkOpen();
        const ended = (0, signals_js_1.childOf)(signal);
        const unlisten = (0, signals_js_1.onAbort)(this.#closing.signal, () => ended.abort());
        try {
            await read(ended.signal);
        }
        finally {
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
