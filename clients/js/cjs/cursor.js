"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.awaitsTopic = exports.ID_DIGITS = void 0;
exports.decodeCursor = decodeCursor;
const errors_js_1 = require("./errors.js");
const message_js_1 = require("./message.js");
const ONE_TOPIC = 1;
const ONE_TOPIC_IN_RUNS = 2;
const SNAPSHOT = 3;
const SEVERAL_TOPICS = 48;
exports.ID_DIGITS = 16;
function decodeCursor(cursor) {
    const bytes = (0, message_js_1.fromBase64)(cursor.replaceAll("-", "+").replaceAll("_", "/")).values();
    const byte = () => bytes.next().value ?? 0;
    const hex = () => Array.from({ length: exports.ID_DIGITS / 2 }, () => byte().toString(16).padStart(2, "0")).join("");
    const varint = () => {
        let number = 0;
        for (let factor = 1;; factor *= 128) {
            const next = byte();
            number += (next & 0x7f) * factor;
            if (next < 0x80)
                return number;
        }
    };
    const version = byte();
    if (version === SEVERAL_TOPICS)
        return readTopics(varint, hex);
    if (![ONE_TOPIC, ONE_TOPIC_IN_RUNS, SNAPSHOT].includes(version)) {
        throw new errors_js_1.UnavailableError("invalid_response", "the node's cursor has a newer format; upgrade this client");
    }
    const [id = ""] = [hex(), hex()];
    return new Map([[id, version === ONE_TOPIC ? readPositions(varint) : readRuns(varint)]]);
}
const awaitsTopic = (cursor) => decodeCursor(cursor).has("0".repeat(exports.ID_DIGITS));
exports.awaitsTopic = awaitsTopic;
function readTopics(varint, id) {
    const [, , , start = 0] = [varint(), varint(), varint(), varint()];
    if (start >= 2)
        varint();
    const topics = new Map();
    for (let left = varint(); left > 0; left--) {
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
function readPositions(varint) {
    const positions = new Map();
    let partition = -1;
    for (let left = varint(); left > 0; left--) {
        partition += 1 + varint();
        positions.set(partition, varint());
    }
    return positions;
}
function readRuns(varint) {
    const partitions = [];
    let next = 0;
    for (let left = varint(); left > 0; left--) {
        next += varint();
        for (let length = 1 + varint(); length > 0; length--)
            partitions.push(next++);
    }
    const positions = new Map();
    let offset = 0;
    let repeats = 0;
    for (const partition of partitions) {
        if (repeats > 0) {
            repeats--;
        }
        else {
            const zigzag = varint();
            offset += zigzag % 2 === 0 ? zigzag / 2 : -(zigzag + 1) / 2;
            if (zigzag === 0)
                repeats = varint();
        }
        positions.set(partition, offset);
    }
    return positions;
}
