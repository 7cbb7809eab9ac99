import type { Connection } from "./connection.js";
import type { Message, MessageOptions } from "./message.js";
export type Input = {
    ack?: {
        group: string;
        lease: string;
    };
    prepareCommit?: () => Promise<{
        group: string;
        from: string;
        cursor: string;
    }>;
    onCommitted: () => void;
    onFailed?: (error: unknown) => void;
};
/** @import { Connection } from "./connection.js" */
/** @import { Message, MessageOptions } from "./message.js" */
/**
 * The hooks through which a transaction acknowledges or commits a message of a worker or consumer.
 * @typedef {object} Input
 * @property {{group: string, lease: string}} [ack]
 * @property {() => Promise<{group: string, from: string, cursor: string}>} [prepareCommit]
 * @property {() => void} onCommitted
 * @property {(error: unknown) => void} [onFailed]
 */
/**
 * The messages that handlers have received.
 * @type {WeakMap<Message, Input>}
 */
export declare const inputs: WeakMap<Message, Input>;
/** Collects messages and their input. All of it takes effect, or nothing. */
export declare class Transaction {
    #private;
    /**
     * Runs `body`, and sends what it has collected.
     * @param {Connection} connection
     * @param {(transaction: Transaction) => unknown} body
     * @param {{id?: string, signal?: AbortSignal}} options
     * @returns {Promise<import("./index.js").Receipt[]>}
     */
    static run(connection: Connection, body: (transaction: Transaction) => unknown, { id, signal }: {
        id?: string;
        signal?: AbortSignal;
    }): Promise<import("./index.js").Receipt[]>;
    /**
     * @param {string} topic
     * @param {unknown} value
     * @param {MessageOptions} [options]
     */
    publish(topic: string, value: unknown, options?: MessageOptions): void;
    /**
     * Acknowledges a job that `work` has passed to its handler.
     * @param {Message} job
     */
    ack(job: Message): void;
    /**
     * Commits a message that `consume` has passed to its handler.
     * @param {Message} message
     */
    commit(message: Message): void;
}
