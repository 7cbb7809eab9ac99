"use strict";
var _a;
Object.defineProperty(exports, "__esModule", { value: true });
exports.Producer = void 0;
const batch_js_1 = require("./batch.js");
const errors_js_1 = require("./errors.js");
const message_js_1 = require("./message.js");
const writer_js_1 = require("./writer.js");
const BUFFER_BYTES_MAX = 8 << 20;
const MESSAGE_MEMORY_BYTES = 256;
class Producer {
    static #busy = new Set();
    #connection;
    #lifecycle;
    #topic;
    #writer;
    #signal;
    #isClosed = false;
    #queue = [];
    #bytes = 0;
    #accepted = 0;
    #round;
    #failure;
    #isFailureReported = false;
    #refusals;
    #reportedRefusals = 0;
    #flushes = 0;
    constructor(connection, lifecycle, topic, signal) {
        this.#connection = connection;
        this.#lifecycle = lifecycle;
        this.#topic = topic;
        this.#signal = signal;
        this.#writer = new writer_js_1.Writer(connection, topic, (error) => {
            const count = (this.#refusals?.count ?? 0) + 1;
            const unreported = count - this.#reportedRefusals;
            if (unreported > 1 && error instanceof Error)
                error.message += ` (${unreported} messages were refused)`;
            this.#refusals = { error, count };
            this.#report(error);
        });
    }
    static async flushAll(connection) {
        const flushes = [..._a.#busy].filter((it) => it.#connection === connection).map((it) => it.flush());
        await Promise.allSettled(flushes);
        await Promise.all(flushes);
    }
    async send(value, options = {}) {
        (0, message_js_1.checkOptions)(options, "key headers");
        this.#lifecycle.checkOpen();
        if (this.#isClosed)
            throw new errors_js_1.InvalidError("producer_closed", "the producer is closed");
        if (this.#isFailureReported)
            this.#failure = undefined;
        this.#isFailureReported = false;
        if (this.#failure)
            throw this.#failure.error;
        const message = (0, batch_js_1.encodeMessage)(value, options);
        this.#queue.push(message);
        this.#bytes += memoryOf(message);
        this.#accepted++;
        this.#startRound();
        await this.#waitWhile(() => this.#bytes > BUFFER_BYTES_MAX);
    }
    async flush() {
        const accepted = this.#accepted;
        const reported = this.#reportedRefusals;
        this.#flushes++;
        try {
            await this.#waitWhile(() => this.#accepted - this.#queue.length < accepted);
        }
        catch (error) {
            this.#isFailureReported = true;
            throw error;
        }
        finally {
            this.#flushes--;
        }
        if (this.#refusals && this.#refusals.count > reported) {
            this.#reportedRefusals = this.#refusals.count;
            throw this.#refusals.error;
        }
    }
    async close() {
        this.#isClosed = true;
        await this.flush();
    }
    async #waitWhile(condition) {
        while (this.#round && condition()) {
            await this.#round;
        }
        if (this.#failure)
            throw this.#failure.error;
    }
    #startRound() {
        if (this.#round)
            return;
        this.#setBusy(this.#queue.length > 0);
        if (this.#queue.length === 0)
            return;
        this.#round = this.#sendRound()
            .catch((error) => {
            this.#failure = { error };
            this.#queue = [];
            this.#bytes = 0;
            this.#report(error);
        })
            .then(() => {
            this.#round = undefined;
            this.#startRound();
        });
    }
    async #sendRound() {
        const round = await this.#writer.fitting(this.#queue, this.#signal);
        await this.#writer.write(round, this.#signal);
        this.#queue.splice(0, round.length);
        for (const message of round) {
            this.#bytes -= memoryOf(message);
        }
    }
    #report(error) {
        if (this.#flushes === 0)
            queueMicrotask(() => this.#connection.onError(error));
    }
    #setBusy(isBusy) {
        const busy = _a.#busy;
        const process = Reflect.get(globalThis, "process");
        if (isBusy) {
            if (busy.size === 0)
                process?.on?.("exit", _a.#reportAtExit);
            busy.add(this);
        }
        else if (busy.delete(this) && busy.size === 0) {
            process?.off?.("exit", _a.#reportAtExit);
        }
    }
    static #reportAtExit() {
        for (const it of _a.#busy) {
            const loss = `${it.#queue.length} messages for ${it.#topic} are unconfirmed at the exit; flush their producer earlier`;
            it.#connection.onError(new errors_js_1.HarkError("producer_closed", loss));
        }
    }
}
exports.Producer = Producer;
_a = Producer;
const memoryOf = ({ key, body }) => body.length + (key?.length ?? 0) + MESSAGE_MEMORY_BYTES;
