"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.toBytes = exports.randomId = exports.headersOf = exports.keyFields = exports.Message = void 0;
exports.checkOptions = checkOptions;
exports.toWire = toWire;
exports.serialize = serialize;
exports.toBase64 = toBase64;
exports.fromBase64 = fromBase64;
const tracing_js_1 = require("./tracing.js");
const ID_HEADER = "hark-id";
const encoder = new TextEncoder();
const decoder = new TextDecoder("utf-8", { ignoreBOM: true });
class Message {
    #record;
    constructor(topic, record) {
        this.#record = record;
        this.topic = record.topic ?? topic;
        this.partition = record.partition;
        this.offset = record.offset;
        this.timestamp = record.timestamp;
        this.key = record.key === null ? null : textOf(record.key, record.key_encoding);
        this.version = record.version;
        this.text = textOf(record.message ?? "", record.message_encoding);
        this.isTombstone = record.message === null;
        this.headers = Object.fromEntries(Object.entries(record.headers).map(([name, it]) => [name, headerText(it)]));
    }
    get data() {
        return this.#record.message_encoding === "base64" ? fromBase64(this.#record.message ?? "") : (0, exports.toBytes)(this.text);
    }
    get record() {
        return this.#record;
    }
    json() {
        return JSON.parse(this.isTombstone ? "null" : this.text.replace(/^\uFEFF/, ""));
    }
}
exports.Message = Message;
const textOf = (text, encoding) => (encoding === "base64" ? decoder.decode(fromBase64(text)) : text);
function headerText(header) {
    const last = [header].flat().at(-1) ?? "";
    return typeof last === "string" ? last : textOf(last.base64, "base64");
}
function checkOptions(options, known) {
    const names = known.split(" ");
    if (typeof options !== "object") {
        throw new TypeError(`the options must be an object with some of ${names.join(", ")}`);
    }
    const unknown = Object.entries(options).find(([name, value]) => value !== undefined && !names.includes(name));
    if (unknown)
        throw new TypeError(`unknown option '${unknown[0]}': expected ${names.join(", ")}`);
}
function toWire(topic, value, options) {
    const headers = (0, exports.headersOf)(options).map(([name, it]) => [
        name,
        typeof it === "string" ? it : { base64: toBase64(it) },
    ]);
    return {
        topic,
        ...wireField("message", serialize(value)),
        ...(0, exports.keyFields)(options.key),
        headers: Object.fromEntries(headers),
    };
}
const keyFields = (key) => (key == null ? {} : wireField("key", serialize(key)));
exports.keyFields = keyFields;
const wireField = (name, value) => value instanceof Uint8Array ? { [name]: toBase64(value), [`${name}_encoding`]: "base64" } : { [name]: value };
const headersOf = ({ headers = {} }) => (0, tracing_js_1.withTraceContext)(Symbol.iterator in headers ? [...headers] : Object.entries(headers))
    .filter(([name, value]) => name !== ID_HEADER && value != null)
    .map(([name, value]) => ([name, serialize(value) ?? ""]));
exports.headersOf = headersOf;
function serialize(value) {
    if (value === null)
        return null;
    if (typeof value === "string")
        return value.toWellFormed();
    if (value instanceof ArrayBuffer)
        return new Uint8Array(value);
    if (ArrayBuffer.isView(value))
        return new Uint8Array(value.buffer, value.byteOffset, value.byteLength);
    if (value instanceof Blob)
        throw new TypeError("a Blob cannot be published: pass `await blob.arrayBuffer()`");
    if (value instanceof Promise)
        throw new TypeError("a Promise cannot be published: await it first");
    const text = JSON.stringify(value, (_, it) => plain(it));
    if (text === undefined)
        throw new TypeError(`a value of type ${typeof value} cannot be published`);
    return text.replace(MARKED_BIGINT, "$1");
}
function plain(value) {
    if (typeof value === "bigint")
        return `${BIGINT_MARKER}${value}`;
    if (value instanceof Map)
        return Object.fromEntries(value);
    if (value instanceof Set)
        return [...value];
    return value instanceof Error ? { ...value, name: value.name, message: value.message } : value;
}
const randomId = () => Array.from(crypto.getRandomValues(new Uint8Array(16)), (it) => it.toString(16).padStart(2, "0")).join("");
exports.randomId = randomId;
const BIGINT_MARKER = (0, exports.randomId)();
const MARKED_BIGINT = new RegExp(`"${BIGINT_MARKER}(-?\\d+)"`, "g");
const toBytes = (value) => (typeof value === "string" ? encoder.encode(value) : value);
exports.toBytes = toBytes;
function toBase64(bytes) {
    let text = "";
    for (let at = 0; at < bytes.length; at += 8192) {
        text += String.fromCharCode(...bytes.subarray(at, at + 8192));
    }
    return btoa(text);
}
function fromBase64(text) {
    const binary = atob(text);
    const bytes = new Uint8Array(binary.length);
    for (let at = 0; at < bytes.length; at++) {
        bytes[at] = binary.charCodeAt(at);
    }
    return bytes;
}
