import { Message } from "./message.js";
import type { Connection } from "./connection.js";
import type { Gap } from "./message.js";
export type SubscribeOptions = {
    /**
     * `"latest"` (the default), `"earliest"`, `"last:50"`,
     * `"last-per-key"`, an offset, an age such as `"1h"`, or a time.
     */
    start?: string | number | Date;
    /**
     * The cursor of a message, to continue after it. It overrides `start`.
     */
    cursor?: string | null;
    /**
     * Ends at the present, instead of waiting for more.
     */
    until?: "end";
    /**
     * Reads only the messages with this key.
     */
    key?: import("./message.js").Key;
    /**
     * Reads only the messages whose key begins with this text.
     */
    keyPrefix?: string;
    /**
     * Throws a `TimeoutError` after waiting this long for a message.
     */
    timeoutMs?: number;
    /**
     * Gets the offsets that were deleted or damaged before they were read.
     */
    onGap?: (gap: Gap) => unknown;
    /**
     * Ends the subscription, which throws the signal's reason.
     */
    signal?: AbortSignal;
};
export type Page = {
    records: import("./message.js").WireRecord[];
    cursor: string;
};
export type SubscriptionMessage = Message & {
    cursor: string;
};
/** An async iterator of messages. Leaving a `for await` loop closes it. */
export declare class Subscription {
    #private;
    /**
     * @private
     * @param {Connection} connection
     * @param {string} topic
     * @param {SubscribeOptions} options
     */
    private constructor();
    /**
     * Returns a subscription whose position is fixed.
     * @param {Connection} connection
     * @param {string} topic
     * @param {SubscribeOptions} options
     * @param {AbortSignal} [closed] Closes the subscription.
     */
    static open(connection: Connection, topic: string, options: SubscribeOptions, closed?: AbortSignal): Promise<Subscription>;
    /** The position after the last message that was returned, or else the start. */
    get cursor(): string;
    /**
     * Returns all messages up to the present. With `"last-per-key"`, they are the state. Iterating continues after them.
     * @returns {Promise<Message[]>}
     */
    snapshot(): Promise<Message[]>;
    /** Disconnects. A loop that waits for a message ends without an error. */
    close(): void;
    /** @returns {Promise<IteratorResult<SubscriptionMessage, void>>} */
    next(): Promise<IteratorResult<SubscriptionMessage, void>>;
    /** @returns {Promise<IteratorResult<SubscriptionMessage, void>>} */
    return(): Promise<IteratorResult<SubscriptionMessage, void>>;
    [Symbol.asyncIterator](): this;
}
/** @param {string | number | Date | undefined} start */
export declare const startText: (start: string | number | Date | undefined) => string | undefined;
