import { Message } from "./message.js";
import { Producer } from "./producer.js";
import { Subscription } from "./subscription.js";
import { Transaction } from "./transaction.js";
import { Reject } from "./worker.js";
export { AuthError, ConflictError, HarkError, InvalidError, NotFoundError, TimeoutError, UnavailableError, } from "./errors.js";
export { Message, Producer, Reject, Subscription, Transaction };
export type HarkOptions = import("./connection.js").ConnectionOptions & import("./login.js").LoginOptions;
export type ConsumeOptions = import("./consumer.js").ConsumeOptions;
export type ErrorCode = import("./errors.js").ErrorCode;
export type ConditionalReceipt = import("./keys.js").ConditionalReceipt;
export type LastOptions = import("./keys.js").LastOptions;
export type PublishIfOptions = import("./keys.js").PublishIfOptions;
export type Gap = import("./message.js").Gap;
export type MessageOptions = import("./message.js").MessageOptions;
export type SubscribeOptions = import("./subscription.js").SubscribeOptions;
export type SubscriptionMessage = import("./subscription.js").SubscriptionMessage;
export type TopicOptions = import("./topics.js").TopicOptions;
export type Job = import("./worker.js").Job;
export type WorkOptions = import("./worker.js").WorkOptions;
export type PublishOptions = MessageOptions & {
    id?: string;
    delayMs?: number;
    signal?: AbortSignal;
};
export type Receipt = {
    topic: string;
    /**
     * The number of disks that hold the message.
     */
    copies: number;
    /**
     * Absent for a delayed message, like `offset` and `timestamp`.
     */
    partition?: number;
    offset?: number;
    timestamp?: number;
    /**
     * True if an earlier request had stored the message.
     */
    duplicate?: boolean;
    /**
     * The version of a message with a key, for `publishIf`. Absent in a transaction.
     */
    version?: string;
    /**
     * The id of a delayed message.
     */
    id?: string;
    /**
     * The time at which a delayed message is due.
     */
    deliver_at?: number;
};
/** @typedef {import("./connection.js").ConnectionOptions & import("./login.js").LoginOptions} HarkOptions */
/** @typedef {import("./consumer.js").ConsumeOptions} ConsumeOptions */
/** @typedef {import("./errors.js").ErrorCode} ErrorCode */
/** @typedef {import("./keys.js").ConditionalReceipt} ConditionalReceipt */
/** @typedef {import("./keys.js").LastOptions} LastOptions */
/** @typedef {import("./keys.js").PublishIfOptions} PublishIfOptions */
/** @typedef {import("./message.js").Gap} Gap */
/** @typedef {import("./message.js").MessageOptions} MessageOptions */
/** @typedef {import("./subscription.js").SubscribeOptions} SubscribeOptions */
/** @typedef {import("./subscription.js").SubscriptionMessage} SubscriptionMessage */
/** @typedef {import("./topics.js").TopicOptions} TopicOptions */
/** @typedef {import("./worker.js").Job} Job */
/** @typedef {import("./worker.js").WorkOptions} WorkOptions */
/** @typedef {MessageOptions & {id?: string, delayMs?: number, signal?: AbortSignal}} PublishOptions */
/**
 * The confirmation that a message is on disk.
 * @typedef {object} Receipt
 * @property {string} topic
 * @property {number} copies The number of disks that hold the message.
 * @property {number} [partition] Absent for a delayed message, like `offset` and `timestamp`.
 * @property {number} [offset]
 * @property {number} [timestamp]
 * @property {boolean} [duplicate] True if an earlier request had stored the message.
 * @property {string} [version] The version of a message with a key, for `publishIf`. Absent in a transaction.
 * @property {string} [id] The id of a delayed message.
 * @property {number} [deliver_at] The time at which a delayed message is due.
 */
/** A client of one cluster. It connects on demand, and needs no closing. */
export declare class Hark {
    #private;
    /**
     * @param {string | string[]} [servers] Addresses or URLs, separated by commas. By default `HARK_SERVER`, or `localhost:7070`.
     * @param {HarkOptions} [options] `token` may be a function, which is called again when its token expires or is refused.
     */
    constructor(servers?: string | string[], options?: HarkOptions);
    /**
     * Publishes one message, and returns when it is on disk. Retries store it once. With `id`, so do further calls within five minutes.
     * @param {string} topic
     * @param {unknown} value Bytes, a string, `null` to delete the key, or any other value as JSON.
     * @param {PublishOptions} [options]
     * @returns {Promise<Receipt>}
     */
    publish(topic: string, value: unknown, options?: PublishOptions): Promise<Receipt>;
    /**
     * Publishes all values if the key's newest message has `version`. Otherwise it publishes none, and throws `ConflictError`.
     * @param {string} topic
     * @param {unknown[]} values
     * @param {PublishIfOptions} options
     * @returns {Promise<ConditionalReceipt>}
     */
    publishIf(topic: string, values: unknown[], options: PublishIfOptions): Promise<ConditionalReceipt>;
    /**
     * Returns a producer, which publishes many messages in batches.
     * @param {string} topic
     * @param {{signal?: AbortSignal}} [options]
     */
    producer(topic: string, { signal }?: {
        signal?: AbortSignal;
    }): Producer;
    /**
     * Creates a topic, and returns `true`. If it exists, returns `false` and leaves it as it is.
     * @param {string} name
     * @param {TopicOptions} [options]
     * @returns {Promise<boolean>}
     */
    createTopic(name: string, options?: TopicOptions): Promise<boolean>;
    /**
     * Follows topics or patterns. The subscription gets every message that is published after this call has returned.
     * @param {string | string[]} topics
     * @param {SubscribeOptions} [options]
     * @returns {Promise<Subscription>}
     */
    subscribe(topics: string | string[], options?: SubscribeOptions): Promise<Subscription>;
    /**
     * Runs `handler` on this member's share of a group's messages, one at a time, and commits those for which it has
     * returned. An exception leaves the group, and is thrown again.
     * @param {string | string[]} topics
     * @param {string} group
     * @param {(message: Message) => unknown} handler
     * @param {ConsumeOptions} [options]
     */
    consume(topics: string | string[], group: string, handler: (message: Message) => unknown, options?: ConsumeOptions): Promise<void>;
    /**
     * Like `consume`, but passes the handler up to `maxSize` (500) messages at once, and commits all of them or none.
     * @param {string | string[]} topics
     * @param {string} group
     * @param {(messages: Message[]) => unknown} handler
     * @param {ConsumeOptions & {maxSize?: number}} [options]
     */
    consumeBatches(topics: string | string[], group: string, handler: (messages: Message[]) => unknown, { maxSize, ...options }?: ConsumeOptions & {
        maxSize?: number;
    }): Promise<void>;
    /**
     * Runs `handler` on the jobs of a queue. A job is done when the handler returns, and is retried if it throws anything but `Reject`.
     * @param {string} topic
     * @param {string} queue
     * @param {(job: Job) => unknown} handler
     * @param {WorkOptions} [options]
     */
    work(topic: string, queue: string, handler: (job: Job) => unknown, options?: WorkOptions): Promise<void>;
    /**
     * Sends a request to the programs that `respond` on the topic, and returns the reply, all within `timeoutMs` (30 seconds).
     * @param {string} topic
     * @param {unknown} value
     * @param {{headers?: MessageOptions["headers"], timeoutMs?: number, signal?: AbortSignal}} [options]
     * @returns {Promise<Message>}
     */
    request(topic: string, value: unknown, options?: {
        headers?: MessageOptions["headers"];
        timeoutMs?: number;
        signal?: AbortSignal;
    }): Promise<Message>;
    /**
     * Works on the topic's requests, and replies with the handler's result. The caller gets the error instead if the handler
     * throws `Reject`, fails three times, or its result cannot be published.
     * @param {string} topic
     * @param {(job: Job) => unknown} handler
     * @param {WorkOptions} [options]
     */
    respond(topic: string, handler: (job: Job) => unknown, options?: WorkOptions): Promise<void>;
    /**
     * Returns the newest message of a topic or of a key. Returns `null` if there is none, or it is a tombstone.
     * @param {string} topic
     * @param {LastOptions} [options]
     * @returns {Promise<Message | null>}
     */
    last(topic: string, options?: LastOptions): Promise<Message | null>;
    /**
     * Publishes the messages that `body` adds, and finishes their input, all or nothing. If `body` throws, nothing is sent.
     * @param {(transaction: Transaction) => unknown} body
     * @param {{id?: string, signal?: AbortSignal}} [options]
     * @returns {Promise<Receipt[]>}
     */
    transaction(body: (transaction: Transaction) => unknown, options?: {
        id?: string;
        signal?: AbortSignal;
    }): Promise<Receipt[]>;
    /**
     * Stops the readers, waits for them, and flushes the producers. Running handlers can still use the client, but later calls
     * throw. A handler must not await this, because it would wait for itself.
     */
    close(): Promise<void>;
}
