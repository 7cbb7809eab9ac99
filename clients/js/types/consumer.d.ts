export class Consumer {
    /**
     * @param {Connection} connection
     * @param {string} topic
     * @param {string} group
     * @param {ConsumeOptions} options
     */
    constructor(connection: Connection, topic: string, group: string, options: ConsumeOptions);
    /** @param {(message: Message) => unknown} handler */
    run(handler: (message: Message) => unknown): Promise<void>;
    #private;
}
export type ConsumeOptions = {
    /**
     * The start in partitions without a commit; `"earliest"` by default.
     */
    start?: string | number | Date | undefined;
    /**
     * The silence after which others take over the partitions; 10 seconds by default.
     */
    sessionTimeoutMs?: number | undefined;
    /**
     * Gets the offsets that were deleted or damaged before they were read.
     */
    onGap?: ((gap: Gap) => unknown) | undefined;
    /**
     * Stops after the current message. The call then commits, leaves the group, and returns.
     */
    signal?: AbortSignal | undefined;
};
export type Page = {
    records: WireRecord[];
    gaps?: Gap[];
    cursor: string;
    from?: string;
};
import { Message } from "./message.js";
import type { Connection } from "./connection.js";
import type { Gap } from "./message.js";
import type { WireRecord } from "./message.js";
