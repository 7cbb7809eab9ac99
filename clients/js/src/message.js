// Messages, and their JSON form in the HTTP API.

import { withTraceContext } from "./tracing.js";

/** @typedef {string | number | Uint8Array} Key */
/** @typedef {Record<string, string | Uint8Array> | Iterable<[string, string | Uint8Array]>} MessageHeaders */
/** @typedef {{key?: Key | null, headers?: MessageHeaders}} MessageOptions */
/** @typedef {string | null | {base64: string}} WireHeader */
/**
 * A record as the HTTP API returns it.
 * @typedef {object} WireRecord
 * @property {string} [topic]
 * @property {number} partition
 * @property {number} offset
 * @property {number} timestamp
 * @property {string | null} key
 * @property {string} [key_encoding]
 * @property {string | null} message
 * @property {string} [message_encoding]
 * @property {Record<string, WireHeader | WireHeader[]>} headers
 * @property {string} [version]
 */
/**
 * Offsets that can no longer be read; `to` is exclusive.
 * @typedef {{topic: string, partition: number, from: number, to: number, reason: "deleted" | "damaged"}} Gap
 */

const ID_HEADER = "hark-id";
const encoder = new TextEncoder();
const decoder = new TextDecoder("utf-8", { ignoreBOM: true });

/** A received message. In its texts, U+FFFD replaces bytes that are not UTF-8. */
export class Message {
	#record;

	/**
	 * @param {string} topic
	 * @param {WireRecord} record
	 */
	constructor(topic, record) {
		this.#record = record;
		this.topic = record.topic ?? topic;
		this.partition = record.partition;
		/** The position in the partition. Offsets stay below 2⁵³, so the number is exact. */
		this.offset = record.offset;
		/** Milliseconds since 1970. */
		this.timestamp = record.timestamp;
		this.key = record.key === null ? null : textOf(record.key, record.key_encoding);
		/** The version of a message with a key, for `publishIf`. */
		this.version = record.version;
		this.text = textOf(record.message ?? "", record.message_encoding);
		/** True if the message deletes its key. Its data is then empty. */
		this.isTombstone = record.message === null;
		/**
		 * The last value of each header.
		 * @type {Record<string, string>}
		 */
		this.headers = Object.fromEntries(Object.entries(record.headers).map(([name, it]) => [name, headerText(it)]));
	}

	/**
	 * The exact bytes of the message.
	 * @returns {Uint8Array}
	 */
	get data() {
		return this.#record.message_encoding === "base64" ? fromBase64(this.#record.message ?? "") : toBytes(this.text);
	}

	/** The record as the HTTP API returned it, with the exact bytes of the key and of all headers. */
	get record() {
		return this.#record;
	}

	/**
	 * Parses the text. A deletion is `null`.
	 * @template [T=any]
	 * @returns {T}
	 */
	json() {
		return JSON.parse(this.isTombstone ? "null" : this.text.replace(/^\uFEFF/, ""));
	}
}

/**
 * @param {string} text
 * @param {string} [encoding]
 */
const textOf = (text, encoding) => (encoding === "base64" ? decoder.decode(fromBase64(text)) : text);

/** @param {WireHeader | WireHeader[]} header */
function headerText(header) {
	const last = [header].flat().at(-1) ?? "";
	return typeof last === "string" ? last : textOf(last.base64, "base64");
}

/**
 * Refuses a mistyped option, which would otherwise have no effect.
 * @param {object} options
 * @param {string} known
 */
export function checkOptions(options, known) {
	const names = known.split(" ");
	if (typeof options !== "object") {
		throw new TypeError(`the options must be an object with some of ${names.join(", ")}`);
	}

	const unknown = Object.entries(options).find(([name, value]) => value !== undefined && !names.includes(name));
	if (unknown) throw new TypeError(`unknown option '${unknown[0]}': expected ${names.join(", ")}`);
}

/**
 * Returns the fields of a message for `/publish` or `/transactions`.
 * @param {string} topic
 * @param {unknown} value
 * @param {MessageOptions} options
 */
export function toWire(topic, value, options) {
	const headers = headersOf(options).map(([name, it]) => [
		name,
		typeof it === "string" ? it : { base64: toBase64(it) },
	]);
	return {
		topic,
		...wireField("message", serialize(value)),
		...keyFields(options.key),
		headers: Object.fromEntries(headers),
	};
}

/**
 * Returns a key and its encoding, as fields of a message or parameters of a query.
 * @param {MessageOptions["key"]} key
 */
export const keyFields = (key) => (key == null ? {} : wireField("key", serialize(key)));

/**
 * @param {string} name
 * @param {string | Uint8Array | null} value
 */
const wireField = (name, value) =>
	value instanceof Uint8Array ? { [name]: toBase64(value), [`${name}_encoding`]: "base64" } : { [name]: value };

/**
 * Lists the headers to send. A forwarded message must not keep the id of the original.
 * @param {MessageOptions} options
 */
export const headersOf = ({ headers = {} }) =>
	withTraceContext(Symbol.iterator in headers ? [...headers] : Object.entries(headers))
		.filter(([name, value]) => name !== ID_HEADER && value != null)
		.map(([name, value]) => /** @type {const} */ ([name, serialize(value) ?? ""]));

/**
 * Keeps bytes, strings and `null`, and converts other values to JSON.
 * @param {unknown} value
 * @returns {string | Uint8Array | null}
 */
export function serialize(value) {
	if (value === null) return null;
	if (typeof value === "string") return value.toWellFormed();
	if (value instanceof ArrayBuffer) return new Uint8Array(value);
	if (ArrayBuffer.isView(value)) return new Uint8Array(value.buffer, value.byteOffset, value.byteLength);

	// JSON would turn both into `{}`.
	if (value instanceof Blob) throw new TypeError("a Blob cannot be published: pass `await blob.arrayBuffer()`");
	if (value instanceof Promise) throw new TypeError("a Promise cannot be published: await it first");

	const text = JSON.stringify(value, (_, it) => plain(it));
	if (text === undefined) throw new TypeError(`a value of type ${typeof value} cannot be published`);
	return text.replace(MARKED_BIGINT, "$1");
}

/**
 * Converts a value that JSON would refuse, or turn into `{}`.
 * @param {unknown} value
 */
function plain(value) {
	if (typeof value === "bigint") return `${BIGINT_MARKER}${value}`;
	if (value instanceof Map) return Object.fromEntries(value);
	if (value instanceof Set) return [...value];
	return value instanceof Error ? { ...value, name: value.name, message: value.message } : value;
}

/** Returns 128 random bits. Pages on plain HTTP have no `crypto.randomUUID`. */
export const randomId = () =>
	Array.from(crypto.getRandomValues(new Uint8Array(16)), (it) => it.toString(16).padStart(2, "0")).join("");

/** `JSON.stringify` cannot write a BigInt as a number, so it writes a marked string, whose quotes are then removed. */
const BIGINT_MARKER = randomId();
const MARKED_BIGINT = new RegExp(`"${BIGINT_MARKER}(-?\\d+)"`, "g");

/**
 * @param {string | Uint8Array} value
 * @returns {Uint8Array}
 */
export const toBytes = (value) => (typeof value === "string" ? encoder.encode(value) : value);

/** @param {Uint8Array} bytes */
export function toBase64(bytes) {
	let text = "";
	for (let at = 0; at < bytes.length; at += 8192) {
		text += String.fromCharCode(...bytes.subarray(at, at + 8192));
	}
	return btoa(text);
}

/** @param {string} text */
export function fromBase64(text) {
	const binary = atob(text);
	const bytes = new Uint8Array(binary.length);
	for (let at = 0; at < bytes.length; at++) {
		bytes[at] = binary.charCodeAt(at);
	}
	return bytes;
}
