// The requests of Kafka's protocol that leave a transaction open, which the HTTP API cannot do.

import assert from "node:assert/strict";
import { connect } from "node:net";
import { DEADLINE_MS, NODES, eventually } from "./nodes.js";

const PRODUCE = { key: 0, version: 3 };
const INIT_PRODUCER_ID = { key: 22, version: 0 };
const ADD_PARTITIONS_TO_TXN = { key: 24, version: 0 };
const TRANSACTIONAL = 0x10;
const TIMEOUT_MS = 600_000;

/** Writes a message to each partition, on a single node. @param {string} id @param {string} topic @param {number[]} partitions */
export async function openTransaction(id, topic, partitions) {
	const producer = await eventually(async () => {
		const response = await call(INIT_PRODUCER_ID, [text(id), integer(TIMEOUT_MS)]);
		assert.equal(response.readInt16BE(4), 0);
		return response.subarray(6);
	});
	for (const partition of partitions) {
		const place = Buffer.concat([integer(1), text(topic), integer(1), integer(partition)]);
		const added = await call(ADD_PARTITIONS_TO_TXN, [text(id), producer, place]);
		assert.equal(added.readInt16BE(4 + place.length), 0);
		const produced = await call(PRODUCE, [
			text(id),
			integer(-1, 2),
			integer(DEADLINE_MS),
			place,
			sized(batchOf(producer)),
		]);
		assert.equal(produced.readInt16BE(place.length), 0);
	}
}

/** Returns a batch of one record with the value `x`; see docs/formats.md. @param {Buffer} producer Its id and epoch. */
function batchOf(producer) {
	const time = Buffer.concat([integer(0, 2), integer(Date.now(), 6)]);
	const record = Buffer.from([14, 0, 0, 0, 1, 2, 0x78, 0]);
	const checked = Buffer.concat([
		integer(TRANSACTIONAL, 2),
		integer(0),
		time,
		time,
		producer,
		integer(0),
		integer(1),
		record,
	]);
	return Buffer.concat([
		Buffer.alloc(8),
		sized(Buffer.concat([integer(-1), integer(2, 1), integer(crc32c(checked)), checked])),
	]);
}

/** @param {Buffer} bytes */
function crc32c(bytes) {
	let crc = -1;
	for (const byte of bytes) {
		crc ^= byte;
		for (let bit = 0; bit < 8; bit++) crc = (crc >>> 1) ^ (crc & 1 ? 0x82f63b78 : 0);
	}
	return ~crc;
}

/** Returns the response without its header. @param {{key: number, version: number}} api @param {Buffer[]} fields */
async function call({ key, version }, fields) {
	const request = Buffer.concat([integer(key, 2), integer(version, 2), integer(1), text("test"), ...fields]);
	const { hostname, port } = new URL(NODES[0] ?? "");
	const socket = connect(Number(port), hostname);
	socket.write(sized(request));
	let frame = Buffer.alloc(0);
	for await (const chunk of socket) {
		frame = Buffer.concat([frame, chunk]);
		if (frame.length >= 4 && frame.length >= 4 + frame.readInt32BE()) break;
	}
	return frame.subarray(8);
}

/** @param {number} value */
function integer(value, bytes = 4) {
	const buffer = Buffer.alloc(bytes);
	buffer.writeIntBE(value, 0, bytes);
	return buffer;
}

/** @param {string} value */
const text = (value) => Buffer.concat([integer(Buffer.byteLength(value), 2), Buffer.from(value)]);

/** @param {Buffer} bytes */
const sized = (bytes) => Buffer.concat([integer(bytes.length), bytes]);
