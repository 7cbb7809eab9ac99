"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.RECORD_OVERHEAD_BYTES = exports.BATCH_HEADER_BYTES = void 0;
exports.encodeMessage = encodeMessage;
exports.encodeBatch = encodeBatch;
exports.partitionOf = partitionOf;
const message_js_1 = require("./message.js");
exports.BATCH_HEADER_BYTES = 61;
exports.RECORD_OVERHEAD_BYTES = 10;
const CRC_TABLE = Int32Array.from({ length: 256 }, (_, crc) => {
    for (let bit = 0; bit < 8; bit++) {
        crc = (crc >>> 1) ^ (crc & 1 ? 0x82f63b78 : 0);
    }
    return crc;
});
function encodeMessage(value, options) {
    const keyValue = (0, message_js_1.serialize)(options.key ?? null);
    const key = keyValue === null ? null : Uint8Array.from((0, message_js_1.toBytes)(keyValue));
    const headers = (0, message_js_1.headersOf)(options);
    const parts = [...sized(key), ...sized((0, message_js_1.serialize)(value)), varint(headers.length), ...headers.flat().flatMap(sized)];
    return { key, body: concat(parts) };
}
function encodeBatch(messages, { id, epoch, sequence }) {
    const records = messages.flatMap(({ body }, index) => {
        const head = [0, 0, ...varint(index)];
        return [varint(head.length + body.length), head, body];
    });
    const batch = concat([new Uint8Array(exports.BATCH_HEADER_BYTES), ...records]);
    const header = new DataView(batch.buffer);
    const now = BigInt(Date.now());
    header.setInt32(8, batch.length - 12);
    header.setInt32(12, -1);
    header.setInt8(16, 2);
    header.setInt32(23, messages.length - 1);
    header.setBigInt64(27, now);
    header.setBigInt64(35, now);
    header.setBigInt64(43, BigInt(id));
    header.setInt16(51, epoch);
    header.setInt32(53, sequence);
    header.setInt32(57, messages.length);
    header.setInt32(17, crc32c(batch.subarray(21)));
    return batch;
}
function partitionOf(key, partitions) {
    const mix = (it) => Math.imul(it, 0x5bd1e995);
    const view = new DataView(key.buffer, key.byteOffset, key.length);
    const whole = key.length & ~3;
    let hash = 0x9747b28c ^ key.length;
    for (let at = 0; at < whole; at += 4) {
        const word = mix(view.getInt32(at, true));
        hash = mix(hash) ^ mix(word ^ (word >>> 24));
    }
    for (let at = whole; at < key.length; at++) {
        hash ^= view.getUint8(at) << (8 * (at - whole));
    }
    if (whole < key.length)
        hash = mix(hash);
    hash = mix(hash ^ (hash >>> 13));
    return ((hash ^ (hash >>> 15)) & 0x7fffffff) % partitions;
}
function sized(value) {
    if (value === null)
        return [varint(-1)];
    const bytes = (0, message_js_1.toBytes)(value);
    return [varint(bytes.length), bytes];
}
function varint(value) {
    const bytes = [];
    let rest = ((value << 1) ^ (value >> 31)) >>> 0;
    while (rest > 0x7f) {
        bytes.push((rest & 0x7f) | 0x80);
        rest >>>= 7;
    }
    bytes.push(rest);
    return bytes;
}
function concat(parts) {
    const bytes = new Uint8Array(parts.reduce((sum, part) => sum + part.length, 0));
    let at = 0;
    for (const part of parts) {
        bytes.set(part, at);
        at += part.length;
    }
    return bytes;
}
function crc32c(bytes) {
    let crc = -1;
    for (const byte of bytes) {
        crc = (CRC_TABLE[(crc ^ byte) & 0xff] ?? 0) ^ (crc >>> 8);
    }
    return ~crc;
}
