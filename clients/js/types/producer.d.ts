/** Publishes many messages to one topic. Messages with the same key, or in the same partition, keep their order. */
export class Producer {
    /**
     * @param {Writer} writer
     * @param {AbortSignal} [signal]
     */
    constructor(writer: Writer, signal?: AbortSignal);
    /**
     * Adds a message to the buffer, and waits while that is full. After a failure, it throws until `flush` has thrown too.
     * @param {unknown} value Bytes, a string, `null` to delete the key, or any other value as JSON.
     * @param {import("./message.js").MessageOptions} [options]
     */
    send(value: unknown, options?: import("./message.js").MessageOptions): Promise<void>;
    /** Waits until all messages sent so far are on disk. If it throws, the unconfirmed ones were dropped; some may be stored. */
    flush(): Promise<void>;
    #private;
}
import type { Writer } from "./writer.js";
