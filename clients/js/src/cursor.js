// Reads the positions in a cursor, as docs/formats.md specifies them.

import { UnavailableError } from "./errors.js";
import { fromBase64 } from "./message.js";

/** @typedef {Map<number, number>} Positions The next offset of each partition. */
/** @typedef {() => number} VarintReader */

// The versions of the format. The version is the first byte of a cursor.
const ONE_TOPIC = 1;
const ONE_TOPIC_IN_RUNS = 2;
const SNAPSHOT = 3;
const SEVERAL_TOPICS = 48;

/** The number of hexadecimal digits of a topic's id that every cursor has. */
export const ID_DIGITS = 16;

/**
 * Returns the positions in each topic, by the first digits of the topic's id.
 * @param {string} cursor
 * @returns {Map<string, Positions>}
 */
export function decodeCursor(cursor) {
	const bytes = fromBase64(cursor.replaceAll("-", "+").replaceAll("_", "/")).values();
	const byte = () => bytes.next().value ?? 0;
	const hex = () => Array.from({ length: ID_DIGITS / 2 }, () => byte().toString(16).padStart(2, "0")).join("");
	const varint = () => {
		let number = 0;
		for (let factor = 1; ; factor *= 128) {
			const next = byte();
			number += (next & 0x7f) * factor;
			if (next < 0x80) return number;
		}
	};

	const version = byte();
	if (version === SEVERAL_TOPICS) return readTopics(varint, hex);
	if (![ONE_TOPIC, ONE_TOPIC_IN_RUNS, SNAPSHOT].includes(version)) {
		throw new UnavailableError("invalid_response", "the node's cursor has a newer format; upgrade this client");
	}

	const [id = ""] = [hex(), hex()];
	return new Map([[id, version === ONE_TOPIC ? readPositions(varint) : readRuns(varint)]]);
}

/**
 * Returns whether the cursor's topic did not exist when it was made.
 * @param {string} cursor
 */
export const awaitsTopic = (cursor) => decodeCursor(cursor).has("0".repeat(ID_DIGITS));

/**
 * @param {VarintReader} varint
 * @param {() => string} id
 */
function readTopics(varint, id) {
	// The revision, the origin's revision and time, and the kind of start. An offset or a time as the start has a value too.
	const [, , , start = 0] = [varint(), varint(), varint(), varint()];
	if (start >= 2) varint();

	/** @type {Map<string, Positions>} */
	const topics = new Map();
	for (let left = varint(); left > 0; left--) {
		/** @type {Positions} */
		const positions = new Map();
		topics.set(id(), positions);

		const header = varint();
		const isSparse = header % 2 === 1;
		for (let index = 0; index < Math.floor(header / 2); index++) {
			positions.set(isSparse ? varint() : index, varint());
		}
	}
	return topics;
}

/** @param {VarintReader} varint */
function readPositions(varint) {
	/** @type {Positions} */
	const positions = new Map();
	let partition = -1;
	for (let left = varint(); left > 0; left--) {
		partition += 1 + varint();
		positions.set(partition, varint());
	}
	return positions;
}

/** @param {VarintReader} varint */
function readRuns(varint) {
	const partitions = [];
	let next = 0;
	for (let left = varint(); left > 0; left--) {
		next += varint();
		for (let length = 1 + varint(); length > 0; length--) partitions.push(next++);
	}

	/** @type {Positions} */
	const positions = new Map();
	let offset = 0;
	let repeats = 0;
	for (const partition of partitions) {
		if (repeats > 0) {
			repeats--;
		} else {
			const zigzag = varint();
			offset += zigzag % 2 === 0 ? zigzag / 2 : -(zigzag + 1) / 2;
			// A delta of 0 is followed by the number of further partitions with the same offset.
			if (zigzag === 0) repeats = varint();
		}
		positions.set(partition, offset);
	}
	return positions;
}
