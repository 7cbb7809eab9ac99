"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.Writer = void 0;
const batch_js_1 = require("./batch.js");
const connection_js_1 = require("./connection.js");
const errors_js_1 = require("./errors.js");
const signals_js_1 = require("./signals.js");
const REQUESTS_MAX = 4;
const BATCH_BYTES_MAX = 512 << 10;
const RESTART_PAUSE_MS = 100;
const isOutdated = (error) => (0, errors_js_1.hasCode)(error, "topic_changed", "topic_replaced", "out_of_order_sequence", "producer_fenced");
const isRefusal = (error) => (0, errors_js_1.hasCode)(error, "invalid_batch", "invalid_request") || (error instanceof errors_js_1.HarkError && error.status === 413);
class Writer {
    #connection;
    #topic;
    #session;
    #onRefusal;
    constructor(connection, topic, onRefusal) {
        this.#onRefusal = onRefusal;
        this.#connection = connection;
        this.#topic = topic;
    }
    async register(signal) {
        if (this.#session)
            return this.#session;
        const path = `/producers?${new URLSearchParams({ topic: this.#topic })}`;
        const { producer_id, epoch, topic } = await this.#connection.request(path, new Uint8Array(), { signal });
        this.#session = { id: producer_id, epoch, topic, sequences: [] };
        return this.#session;
    }
    async fitting(messages, signal) {
        const { topic } = await this.register(signal);
        let room = Math.min(BATCH_BYTES_MAX, topic.max_message_bytes) - batch_js_1.BATCH_HEADER_BYTES;
        const end = messages.findIndex(({ body }) => {
            room -= body.length + batch_js_1.RECORD_OVERHEAD_BYTES;
            return room < 0;
        });
        return messages.slice(0, end < 0 ? Infinity : Math.max(end, 1));
    }
    async write(messages, signal) {
        const deadline = performance.now() + this.#connection.retryForMs;
        let unsent = messages;
        for (;;) {
            const round = await this.fitting(unsent, signal);
            const { refused, errors } = await this.#sendRound(round, signal);
            unsent = [...refused, ...unsent.slice(round.length)];
            if (unsent.length === 0)
                return;
            if (errors.length === 0)
                continue;
            this.#session = undefined;
            for (const error of errors) {
                if (!isOutdated(error) || performance.now() > deadline)
                    throw error;
            }
            await (0, signals_js_1.sleep)(RESTART_PAUSE_MS, signal);
        }
    }
    async #sendRound(messages, signal) {
        const session = await this.register(signal);
        const batches = byPartition(messages, session.topic.partitions);
        const remaining = batches.entries();
        const errors = [];
        const sendRemaining = async () => {
            for (const [partition, batch] of remaining) {
                if (errors.length > 0)
                    return;
                await this.#sendInParts(session, partition, batch, signal);
            }
        };
        await Promise.all(Array.from({ length: REQUESTS_MAX }, () => sendRemaining().catch((it) => errors.push(it))));
        return { refused: [...batches.values()].flat(), errors };
    }
    async #sendInParts(session, partition, unsent, signal) {
        let size = unsent.length;
        while (unsent.length > 0) {
            const part = unsent.slice(0, size);
            try {
                await this.#send(session, partition, part, signal);
            }
            catch (error) {
                if (!isRefusal(error))
                    throw error;
                size = Math.ceil(part.length / 2);
                if (part.length > 1)
                    continue;
                this.#onRefusal(error);
            }
            unsent.splice(0, part.length);
            size *= 2;
        }
    }
    async #send(session, partition, messages, signal) {
        const { topic, sequences } = session;
        const sequence = sequences[partition] ?? 0;
        const path = (0, connection_js_1.topicPath)(this.#topic, "batches", { partition, topic_id: topic.id });
        const batch = (0, batch_js_1.encodeBatch)(messages, { ...session, sequence });
        let isRetry = false;
        const onRetry = () => {
            isRetry = true;
        };
        const options = { signal, onRetry };
        const receipt = await this.#connection
            .request(path, batch, { ...options, headers: { "hark-no-redirect": "true" } })
            .catch((error) => {
            if (isRetry && isRefusal(error))
                throw new errors_js_1.ConflictError("out_of_order_sequence", error.message);
            const mayBeStored = (0, errors_js_1.hasCode)(error, "topic_changed") && isRetry && topic.mode === "gossip";
            if (!mayBeStored)
                throw error;
            return this.#connection.request(path, batch, options);
        });
        sequences[partition] = (sequence + messages.length) % 2 ** 31;
        topic.partitions = Math.max(topic.partitions, receipt.partition_count ?? 0);
    }
}
exports.Writer = Writer;
function byPartition(messages, partitions) {
    const keyless = Math.floor(Math.random() * partitions);
    const batches = new Map();
    for (const message of messages) {
        const partition = message.key ? (0, batch_js_1.partitionOf)(message.key, partitions) : keyless;
        const batch = batches.get(partition);
        if (batch) {
            batch.push(message);
        }
        else {
            batches.set(partition, [message]);
        }
    }
    return batches;
}
