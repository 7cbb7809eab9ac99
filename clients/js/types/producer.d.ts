import type { Connection } from "./connection.js";
import type { Lifecycle } from "./lifecycle.js";
/** Publishes many messages to one topic. Messages with the same key, or in the same partition, keep their order. */
export declare class Producer {
    #private;
    /**
     * @param {Connection} connection
     * @param {Lifecycle} lifecycle
     * @param {string} topic
     * @param {AbortSignal} [signal]
     */
    constructor(connection: Connection, lifecycle: Lifecycle, topic: string, signal?: AbortSignal);
    /**
     * Flushes the producers of a client.
     * @param {Connection} connection
     * @internal
     */
    static flushAll(connection: Connection): Promise<void>;
    /**
     * Adds a message to the buffer, and waits while that is full. A message that the topic refuses fails alone, in `flush`.
     * After any other failure, this throws until `flush` has thrown too.
     * @param {unknown} value Bytes, a string, `null` to delete the key, or any other value as JSON.
     * @param {import("./message.js").MessageOptions} [options]
     */
    send(value: unknown, options?: import("./message.js").MessageOptions): Promise<void>;
    /** Waits until all messages sent so far are on disk. Throws if one has failed since the previous flush. */
    flush(): Promise<void>;
    /** Flushes, and refuses further messages. */
    close(): Promise<void>;
}
