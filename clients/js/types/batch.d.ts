export type EncodedMessage = {
    key: Uint8Array | null;
    body: Uint8Array;
};
/** @typedef {{key: Uint8Array | null, body: Uint8Array}} EncodedMessage `body` has the key, the value and the headers. */
export declare const BATCH_HEADER_BYTES = 61;
/** The maximum size that a record adds to its body: length, attributes, timestamp delta and offset delta. */
export declare const RECORD_OVERHEAD_BYTES = 10;
/**
 * Copies the message, so that the caller may reuse its buffers.
 * @param {unknown} value
 * @param {import("./message.js").MessageOptions} options
 * @returns {EncodedMessage}
 */
export declare function encodeMessage(value: unknown, options: import("./message.js").MessageOptions): EncodedMessage;
/**
 * @param {EncodedMessage[]} messages
 * @param {{id: number, epoch: number, sequence: number}} producer
 */
export declare function encodeBatch(messages: EncodedMessage[], { id, epoch, sequence }: {
    id: number;
    epoch: number;
    sequence: number;
}): Uint8Array<ArrayBuffer>;
/**
 * Hashes the key with MurmurHash2.
 * @param {Uint8Array} key
 * @param {number} partitions
 */
export declare function partitionOf(key: Uint8Array, partitions: number): number;
