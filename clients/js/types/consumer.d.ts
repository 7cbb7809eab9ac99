import { Message } from "./message.js";
import type { Connection } from "./connection.js";
import type { Gap, WireRecord } from "./message.js";
export type ConsumeOptions = {
    /**
     * The start in partitions without a commit; `"earliest"` by default.
     */
    start?: string | number | Date;
    /**
     * Returns once the group has handled the messages that existed at the start.
     */
    until?: "end";
    /**
     * The silence after which others take over the partitions; 10 seconds by default.
     */
    sessionTimeoutMs?: number;
    /**
     * Gets the offsets that were deleted or damaged before they were read.
     */
    onGap?: (gap: Gap) => unknown;
    /**
     * Stops after the current message. The call then commits, leaves the group, and returns.
     */
    signal?: AbortSignal;
};
export type Page = {
    records: WireRecord[];
    gaps?: Gap[];
    cursor: string;
    from?: string;
    generation?: number;
};
export type Handler = (messages: Message[]) => unknown;
export declare class Consumer {
    #private;
    /**
     * @param {Connection} connection
     * @param {string} topic
     * @param {string} group
     * @param {ConsumeOptions} options
     * @param {number} [batchSize] Passes the handler whole responses of up to this many messages, instead of one message.
     */
    constructor(connection: Connection, topic: string, group: string, options: ConsumeOptions, batchSize?: number);
    /** @param {Handler} handler */
    run(handler: Handler): Promise<void>;
}
