// Kafka's RecordBatch v2 without compression, as described in docs/formats.md, and Kafka's choice of partition.

import { headersOf, serialize, toBytes } from "./message.js";

/** @typedef {{key: Uint8Array | null, body: Uint8Array}} EncodedMessage `body` has the key, the value and the headers. */

export const BATCH_HEADER_BYTES = 61;
/** The maximum size that a record adds to its body: length, attributes, timestamp delta and offset delta. */
export const RECORD_OVERHEAD_BYTES = 10;

const CRC_TABLE = Int32Array.from({ length: 256 }, (_, crc) => {
	for (let bit = 0; bit < 8; bit++) {
		crc = (crc >>> 1) ^ (crc & 1 ? 0x82f63b78 : 0);
	}
	return crc;
});

/**
 * Copies the message, so that the caller may reuse its buffers.
 * @param {unknown} value
 * @param {import("./message.js").MessageOptions} options
 * @returns {EncodedMessage}
 */
export function encodeMessage(value, options) {
	const keyValue = serialize(options.key ?? null);
	const key = keyValue === null ? null : Uint8Array.from(toBytes(keyValue));

	const headers = headersOf(options);
	const parts = [...sized(key), ...sized(serialize(value)), varint(headers.length), ...headers.flat().flatMap(sized)];
	return { key, body: concat(parts) };
}

/**
 * @param {EncodedMessage[]} messages
 * @param {{id: number, epoch: number, sequence: number}} producer
 */
export function encodeBatch(messages, { id, epoch, sequence }) {
	const records = messages.flatMap(({ body }, index) => {
		// The attributes, the timestamp delta and the offset delta.
		const head = [0, 0, ...varint(index)];
		return [varint(head.length + body.length), head, body];
	});
	const batch = concat([new Uint8Array(BATCH_HEADER_BYTES), ...records]);

	const header = new DataView(batch.buffer);
	const now = BigInt(Date.now());
	header.setInt32(8, batch.length - 12); // Length of the rest of the batch
	header.setInt32(12, -1); // Leader epoch
	header.setInt8(16, 2); // Magic byte
	header.setInt32(23, messages.length - 1); // Last offset delta
	header.setBigInt64(27, now); // Base timestamp
	header.setBigInt64(35, now); // Maximum timestamp
	header.setBigInt64(43, BigInt(id));
	header.setInt16(51, epoch);
	header.setInt32(53, sequence);
	header.setInt32(57, messages.length);

	// The checksum covers all bytes after it, so it is written last.
	header.setInt32(17, crc32c(batch.subarray(21)));
	return batch;
}

/**
 * Hashes the key with MurmurHash2.
 * @param {Uint8Array} key
 * @param {number} partitions
 */
export function partitionOf(key, partitions) {
	const mix = (/** @type {number} */ it) => Math.imul(it, 0x5bd1e995);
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
	if (whole < key.length) hash = mix(hash);

	hash = mix(hash ^ (hash >>> 13));
	return ((hash ^ (hash >>> 15)) & 0x7fffffff) % partitions;
}

/**
 * @param {string | Uint8Array | null} value
 * @returns {ArrayLike<number>[]}
 */
function sized(value) {
	if (value === null) return [varint(-1)];
	const bytes = toBytes(value);
	return [varint(bytes.length), bytes];
}

/**
 * Encodes a 32-bit number in zigzag form.
 * @param {number} value
 */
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

/** @param {ArrayLike<number>[]} parts */
function concat(parts) {
	const bytes = new Uint8Array(parts.reduce((sum, part) => sum + part.length, 0));
	let at = 0;
	for (const part of parts) {
		bytes.set(part, at);
		at += part.length;
	}
	return bytes;
}

/** @param {Uint8Array} bytes */
function crc32c(bytes) {
	let crc = -1;
	for (const byte of bytes) {
		crc = (CRC_TABLE[(crc ^ byte) & 0xff] ?? 0) ^ (crc >>> 8);
	}
	return ~crc;
}
