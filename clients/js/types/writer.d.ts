import type { EncodedMessage } from "./batch.js";
import type { Connection } from "./connection.js";
export type TopicInfo = {
    id: string;
    mode?: string;
    partitions: number;
    max_message_bytes: number;
};
export type Session = {
    id: number;
    epoch: number;
    topic: TopicInfo;
    sequences: number[];
};
export declare class Writer {
    #private;
    /**
     * @param {Connection} connection
     * @param {string} topic
     * @param {(error: unknown) => void} onRefusal Gets the error of each message that the topic refuses.
     */
    constructor(connection: Connection, topic: string, onRefusal: (error: unknown) => void);
    /**
     * @param {AbortSignal} [signal]
     * @returns {Promise<Session>}
     */
    register(signal?: AbortSignal): Promise<Session>;
    /**
     * Returns the first messages that fit one batch, and at least one.
     * @param {EncodedMessage[]} messages
     * @param {AbortSignal} [signal]
     */
    fitting(messages: EncodedMessage[], signal?: AbortSignal): Promise<EncodedMessage[]>;
    /**
     * Stores the messages. Calls must not overlap.
     * @param {EncodedMessage[]} messages
     * @param {AbortSignal} [signal]
     */
    write(messages: EncodedMessage[], signal?: AbortSignal): Promise<void>;
}
