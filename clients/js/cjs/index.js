"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.Hark = exports.Transaction = exports.Subscription = exports.Reject = exports.Producer = exports.Message = exports.UnavailableError = exports.TimeoutError = exports.NotFoundError = exports.InvalidError = exports.HarkError = exports.ConflictError = exports.AuthError = void 0;
const connection_js_1 = require("./connection.js");
const consumer_js_1 = require("./consumer.js");
const ends_js_1 = require("./ends.js");
const keys_js_1 = require("./keys.js");
const lifecycle_js_1 = require("./lifecycle.js");
const message_js_1 = require("./message.js");
Object.defineProperty(exports, "Message", { enumerable: true, get: function () { return message_js_1.Message; } });
const producer_js_1 = require("./producer.js");
Object.defineProperty(exports, "Producer", { enumerable: true, get: function () { return producer_js_1.Producer; } });
const replies_js_1 = require("./replies.js");
const subscription_js_1 = require("./subscription.js");
Object.defineProperty(exports, "Subscription", { enumerable: true, get: function () { return subscription_js_1.Subscription; } });
const topics_js_1 = require("./topics.js");
const tracing_js_1 = require("./tracing.js");
const transaction_js_1 = require("./transaction.js");
Object.defineProperty(exports, "Transaction", { enumerable: true, get: function () { return transaction_js_1.Transaction; } });
const worker_js_1 = require("./worker.js");
Object.defineProperty(exports, "Reject", { enumerable: true, get: function () { return worker_js_1.Reject; } });
var errors_js_1 = require("./errors.js");
Object.defineProperty(exports, "AuthError", { enumerable: true, get: function () { return errors_js_1.AuthError; } });
Object.defineProperty(exports, "ConflictError", { enumerable: true, get: function () { return errors_js_1.ConflictError; } });
Object.defineProperty(exports, "HarkError", { enumerable: true, get: function () { return errors_js_1.HarkError; } });
Object.defineProperty(exports, "InvalidError", { enumerable: true, get: function () { return errors_js_1.InvalidError; } });
Object.defineProperty(exports, "NotFoundError", { enumerable: true, get: function () { return errors_js_1.NotFoundError; } });
Object.defineProperty(exports, "TimeoutError", { enumerable: true, get: function () { return errors_js_1.TimeoutError; } });
Object.defineProperty(exports, "UnavailableError", { enumerable: true, get: function () { return errors_js_1.UnavailableError; } });
class Hark {
    #connection;
    #lifecycle = new lifecycle_js_1.Lifecycle();
    constructor(servers, options = {}) {
        const areServersValid = servers == null || typeof servers === "string" || Array.isArray(servers);
        if (!areServersValid) {
            throw new TypeError("the servers come first, as a string or a list: new Hark(undefined, options) keeps the default");
        }
        (0, message_js_1.checkOptions)(options, "token user password timeoutMs retryForMs onError onDisconnect onReconnect");
        const environment = Reflect.get(globalThis, "process")?.env ?? {};
        const hasLogin = options.token !== undefined || options.user !== undefined;
        const { HARK_SERVER, HARK_TOKEN, HARK_USER, HARK_PASSWORD } = environment;
        const login = HARK_TOKEN ? { token: HARK_TOKEN } : HARK_USER && { user: HARK_USER, password: HARK_PASSWORD };
        this.#connection = new connection_js_1.Connection(servers ?? (HARK_SERVER || "localhost:7070"), {
            ...options,
            ...(!hasLogin && login),
        });
    }
    async publish(topic, value, options = {}) {
        (0, message_js_1.checkOptions)(options, "key headers id delayMs signal");
        const { id, delayMs, signal } = options;
        const body = { ...(0, message_js_1.toWire)(topic, value, options), id: id ?? (0, message_js_1.randomId)(), delay_ms: delayMs && Math.ceil(delayMs) };
        return this.#open().request("/publish", body, { signal });
    }
    async publishIf(topic, values, options) {
        return (0, keys_js_1.publishIf)(this.#open(), topic, values, options);
    }
    producer(topic, { signal } = {}) {
        return new producer_js_1.Producer(this.#open(), this.#lifecycle, topic, signal);
    }
    async createTopic(name, options = {}) {
        return (0, topics_js_1.createTopic)(this.#open(), name, options);
    }
    async subscribe(topics, options = {}) {
        (0, message_js_1.checkOptions)(options, "start until cursor key keyPrefix timeoutMs onGap signal");
        (0, ends_js_1.checkUntil)(options.until);
        return subscription_js_1.Subscription.open(this.#open(), [topics].flat().join(), options, this.#lifecycle.closed);
    }
    async consume(topics, group, handler, options = {}) {
        checkHandler(handler);
        const handle = (0, tracing_js_1.traced)(group, handler);
        await this.#consume(topics, group, ([message]) => message && handle(message), options);
    }
    async consumeBatches(topics, group, handler, { maxSize = 500, ...options } = {}) {
        checkHandler(handler);
        if (!Number.isInteger(maxSize) || maxSize < 1)
            throw new TypeError("maxSize must be a positive integer");
        await this.#consume(topics, group, (0, tracing_js_1.traced)(group, handler), options, maxSize);
    }
    async work(topic, queue, handler, options = {}) {
        checkHandler(handler);
        await this.#work(topic, queue, handler, options);
    }
    async request(topic, value, options = {}) {
        return (0, replies_js_1.request)(this, this.#open(), topic, value, options);
    }
    async respond(topic, handler, options = {}) {
        checkHandler(handler);
        await this.#work(topic, `${topic}.responders`, (0, replies_js_1.replying)(this, this.#connection, topic, handler), options, replies_js_1.RETRY_DELAY_MS);
    }
    async last(topic, options = {}) {
        return (0, keys_js_1.last)(this.#open(), topic, options);
    }
    async transaction(body, options = {}) {
        return transaction_js_1.Transaction.run(this.#open(), body, options);
    }
    async close() {
        this.#lifecycle.close();
        await this.#lifecycle.untilReadersEnd(this.#connection.retryForMs);
        await producer_js_1.Producer.flushAll(this.#connection);
    }
    #open() {
        this.#lifecycle.checkOpen();
        return this.#connection;
    }
    async #consume(topics, group, handler, options, batchSize) {
        (0, message_js_1.checkOptions)(options, "start until sessionTimeoutMs onGap signal");
        (0, ends_js_1.checkUntil)(options.until);
        await this.#lifecycle.intake(options.signal, (signal) => {
            const consumer = new consumer_js_1.Consumer(this.#connection, [topics].flat().join(), group, { ...options, signal }, batchSize);
            return consumer.run(this.#lifecycle.counted(handler));
        });
    }
    async #work(topic, queue, handler, options, retryDelayMs) {
        (0, message_js_1.checkOptions)(options, "concurrency leaseMs until onGap signal");
        (0, ends_js_1.checkUntil)(options.until);
        const handle = this.#lifecycle.counted((0, tracing_js_1.traced)(queue, handler));
        await this.#lifecycle.intake(options.signal, (signal) => (0, worker_js_1.work)(this.#connection, topic, queue, handle, { ...options, retryDelayMs, signal }));
    }
}
exports.Hark = Hark;
function checkHandler(handler) {
    if (typeof handler !== "function")
        throw new TypeError("the handler must be a function, and precede the options");
}
