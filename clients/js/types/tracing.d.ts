import type { Message } from "./message.js";
export type Carrier = Record<string, string>;
/**
 * Adds the current span to a list of headers. It replaces the context in forwarded ones.
 * @param {[string, unknown][]} headers
 */
export declare function withTraceContext(headers: [string, unknown][]): [string, unknown][];
/**
 * Wraps a handler in a span that continues the trace of its message, or has links to the traces of its batch.
 * @template {Message | Message[]} T
 * @param {string} group
 * @param {(input: T) => unknown} handler
 * @returns {(input: T) => unknown}
 */
export declare const traced: <T extends Message | Message[]>(group: string, handler: (input: T) => unknown) => (input: T) => unknown;
