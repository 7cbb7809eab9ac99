/**
 * Adds the current span to a list of headers. It replaces the context in forwarded ones.
 * @param {[string, unknown][]} headers
 */
export function withTraceContext(headers: [string, unknown][]): [string, unknown][];
export function traced<T extends Message | Message[]>(group: string, handler: (input: T) => unknown): (input: T) => unknown;
export type Carrier = Record<string, string>;
import type { Message } from "./message.js";
