"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.Transaction = exports.inputs = void 0;
const message_js_1 = require("./message.js");
exports.inputs = new WeakMap();
class Transaction {
    #messages = [];
    #inputs = new Set();
    #isOpen = true;
    static async run(connection, body, { id = (0, message_js_1.randomId)(), signal }) {
        const transaction = new Transaction();
        try {
            await body(transaction);
        }
        finally {
            transaction.#isOpen = false;
        }
        const finished = [...transaction.#inputs];
        if (finished.length === 0 && transaction.#messages.length === 0)
            return [];
        const leases = finished.flatMap((it) => it.ack?.lease ?? []);
        const ack = finished[0]?.ack && { group: finished[0].ack.group, leases };
        try {
            const commit = await finished[0]?.prepareCommit?.();
            const request = { id, messages: transaction.#messages, ack, commit };
            const { receipts } = await connection.request("/transactions", request, { signal });
            for (const input of finished) {
                input.onCommitted();
            }
            return receipts;
        }
        catch (error) {
            finished[0]?.onFailed?.(error);
            throw error;
        }
    }
    publish(topic, value, options = {}) {
        this.#checkOpen();
        (0, message_js_1.checkOptions)(options, "key headers");
        this.#messages.push((0, message_js_1.toWire)(topic, value, options));
    }
    ack(job) {
        const input = exports.inputs.get(job);
        if (!input?.ack)
            throw new TypeError("ack() takes a job of work()");
        this.#add(input);
    }
    commit(message) {
        const input = exports.inputs.get(message);
        if (!input?.prepareCommit)
            throw new TypeError("commit() takes a message of consume(), or the last of a batch, on a single topic");
        this.#add(input);
    }
    #add(input) {
        this.#checkOpen();
        const [first = input] = this.#inputs;
        const isSameQueue = input.ack && first.ack?.group === input.ack.group;
        if (first !== input && !isSameQueue) {
            throw new TypeError("a transaction finishes one message of a group, or jobs of one queue");
        }
        this.#inputs.add(input);
    }
    #checkOpen() {
        if (!this.#isOpen)
            throw new TypeError("the transaction has ended: await everything in its function");
    }
}
exports.Transaction = Transaction;
