/**
 * Refuses a mistyped option, which would otherwise have no effect.
 * @param {object} options
 * @param {string} known
 */
export function checkOptions(options: object, known: string): void;
/**
 * Returns the fields of a message for `/publish` or `/transactions`.
 * @param {string} topic
 * @param {unknown} value
 * @param {MessageOptions} options
 */
export function toWire(topic: string, value: unknown, options: MessageOptions): {
    headers: any;
    topic: string;
};
/**
 * Keeps bytes, strings and `null`, and converts other values to JSON.
 * @param {unknown} value
 * @returns {string | Uint8Array | null}
 */
export function serialize(value: unknown): string | Uint8Array | null;
/** @param {Uint8Array} bytes */
export function toBase64(bytes: Uint8Array): string;
/** @param {string} text */
export function fromBase64(text: string): Uint8Array<ArrayBuffer>;
/** A received message. In its texts, U+FFFD replaces bytes that are not UTF-8. */
export class Message {
    /**
     * @param {string} topic
     * @param {WireRecord} record
     */
    constructor(topic: string, record: WireRecord);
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
    #private;
}
export function keyFields(key: MessageOptions["key"]): {
    [name]: string | null;
};
export function headersOf({ headers }: MessageOptions): (readonly [string, string | Uint8Array<ArrayBufferLike>])[];
export function randomId(): string;
export function toBytes(value: string | Uint8Array): Uint8Array;
export type Key = string | number | Uint8Array;
export type MessageHeaders = Record<string, string | Uint8Array> | Iterable<[string, string | Uint8Array]>;
export type MessageOptions = {
    key?: Key | null;
    headers?: MessageHeaders;
};
export type WireHeader = string | null | {
    base64: string;
};
/**
 * A record as the HTTP API returns it.
 */
export type WireRecord = {
    topic?: string | undefined;
    partition: number;
    offset: number;
    timestamp: number;
    key: string | null;
    key_encoding?: string | undefined;
    message: string | null;
    message_encoding?: string | undefined;
    headers: Record<string, WireHeader | WireHeader[]>;
    version?: string | undefined;
};
/**
 * Offsets that can no longer be read; `to` is exclusive.
 */
export type Gap = {
    topic: string;
    partition: number;
    from: number;
    to: number;
    reason: "deleted" | "damaged";
};
