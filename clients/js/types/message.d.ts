export type Key = string | number | Uint8Array;
export type MessageHeaders = Record<string, string | Uint8Array> | Iterable<[string, string | Uint8Array]>;
export type MessageOptions = {
    key?: Key | null;
    headers?: MessageHeaders;
};
export type WireHeader = string | null | {
    base64: string;
};
export type WireRecord = {
    topic?: string;
    partition: number;
    offset: number;
    timestamp: number;
    key: string | null;
    key_encoding?: string;
    message: string | null;
    message_encoding?: string;
    headers: Record<string, WireHeader | WireHeader[]>;
    version?: string;
};
export type Gap = {
    topic: string;
    partition: number;
    from: number;
    to: number;
    reason: "deleted" | "damaged";
};
/** A received message. In its texts, U+FFFD replaces bytes that are not UTF-8. */
export declare class Message {
    #private;
    topic: string;
    partition: number;
    /** The position in the partition. Offsets stay below 2⁵³, so the number is exact. */
    offset: number;
    /** Milliseconds since 1970. */
    timestamp: number;
    key: string | null;
    /** The version of a message with a key, for `publishIf`. */
    version: string | undefined;
    text: string;
    /** True if the message deletes its key. Its data is then empty. */
    isTombstone: boolean;
    /**
     * The last value of each header.
     * @type {Record<string, string>}
     */
    headers: Record<string, string>;
    /**
     * @param {string} topic
     * @param {WireRecord} record
     */
    constructor(topic: string, record: WireRecord);
    /**
     * The exact bytes of the message.
     * @returns {Uint8Array}
     */
    get data(): Uint8Array;
    /** The record as the HTTP API returned it, with the exact bytes of the key and of all headers. */
    get record(): WireRecord;
    /**
     * Parses the text. A deletion is `null`.
     * @template [T=any]
     * @returns {T}
     */
    json<T = any>(): T;
}
/**
 * Refuses a mistyped option, which would otherwise have no effect.
 * @param {object} options
 * @param {string} known
 */
export declare function checkOptions(options: object, known: string): void;
/**
 * Returns the fields of a message for `/publish` or `/transactions`.
 * @param {string} topic
 * @param {unknown} value
 * @param {MessageOptions} options
 */
export declare function toWire(topic: string, value: unknown, options: MessageOptions): {
    topic: string;
    headers: any;
};
/**
 * Returns a key and its encoding, as fields of a message or parameters of a query.
 * @param {MessageOptions["key"]} key
 */
export declare const keyFields: (key: MessageOptions["key"]) => {
    [x: string]: string | null;
};
/**
 * Lists the headers to send. A forwarded message must not keep the id of the original.
 * @param {MessageOptions} options
 */
export declare const headersOf: ({ headers }: MessageOptions) => (readonly [string, string | Uint8Array<ArrayBufferLike>])[];
/**
 * Keeps bytes, strings and `null`, and converts other values to JSON.
 * @param {unknown} value
 * @returns {string | Uint8Array | null}
 */
export declare function serialize(value: unknown): string | Uint8Array | null;
/** Returns 128 random bits. Pages on plain HTTP have no `crypto.randomUUID`. */
export declare const randomId: () => string;
/**
 * @param {string | Uint8Array} value
 * @returns {Uint8Array}
 */
export declare const toBytes: (value: string | Uint8Array) => Uint8Array;
/** @param {Uint8Array} bytes */
export declare function toBase64(bytes: Uint8Array): string;
/** @param {string} text */
export declare function fromBase64(text: string): Uint8Array<ArrayBuffer>;
