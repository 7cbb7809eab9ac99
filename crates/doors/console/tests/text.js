// The functions that need no browser and no node. `npm test` runs this file.

import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import { test } from "node:test";
import { publish } from "../web/api/calls/messages.js";
import { layOut } from "../web/cube/layout.js";
import { bytesOf, parseHex, toBase64, toHex } from "../web/text/bytes.js";
import { mergeHistory, tickSteps } from "../web/text/charts.js";
import { visibleName } from "../web/text/escapes.js";
import { EventParser } from "../web/text/events.js";
import { indentJson } from "../web/text/json.js";
import { byHeadline, headline } from "../web/text/reasons.js";
import { curlLine, quote } from "../web/text/shell.js";
import { parsePosition } from "../web/text/time.js";
import { DURATIONS, InputError, SIZES, exact, parseDuration, parseSize, rounded } from "../web/text/units.js";
import { draftOf, requestOf } from "../web/views/messages/draft.js";

const CASES = 300;
const CHARACTERS = [..."ab '\"\\$`!*{}[],:=~#\n\r\t\u001b\u202e\ufeffé🎉"];

let seed = 1;
/** @param {number} bound */
const below = (bound) => (seed = (seed * 48271) % 0x7fffffff) % bound;
/** @template T @param {number} max @param {() => T} make */
const several = (max, make) => Array.from({ length: below(max + 1) }, make);
const text = () => several(8, () => CHARACTERS[below(CHARACTERS.length)]).join("");

/** Returns the tokens of a random JSON value. @param {number} depth @returns {string[]} */
function json(depth) {
	const kind = below(depth ? 4 : 2);
	if (kind === 0) return [JSON.stringify(text())];
	if (kind === 1) return [["9007199254740993", "2.0", "-0", "1E400", "null", '"\\u00e9\\/"'][below(6)] ?? ""];
	const items = several(3, () => [",", ...(kind === 2 ? [] : [JSON.stringify(text()), ":"]), ...json(depth - 1)]);
	return [kind === 2 ? "[" : "{", ...items.flat().slice(1), kind === 2 ? "]" : "}"];
}

test("indenting JSON changes only the white space between tokens", () => {
	for (let n = 0; n < CASES; n++) {
		const tokens = json(4);
		const indented = indentJson(tokens.join([" ", "", "\r\n\t"][n % 3]));
		assert.equal(indented?.map((it) => (it.kind === "syntax" ? it.text.trim() : it.text)).join(""), tokens.join(""));
	}
	assert.equal(indentJson('{"cut": '), null);
});

test("a shell reads a quoted word back unchanged", () => {
	const words = Array.from({ length: CASES }, text);
	const printed = execFileSync("bash", ["-c", `printf '%s\\0' ${words.map(quote).join(" ")}`]);
	assert.deepEqual(printed.toString().split("\0").slice(0, -1), words);
});

test("curl receives a message that is too long for an argument, and nothing for a missing file", () => {
	/** @param {Call} call */
	const sent = (call) =>
		spawnSync("bash", {
			input: `curl() { echo sent; cat; }; ${curlLine(call, { url: "http://localhost/" })}`,
		}).stdout.toString();
	const body = { topic: "t", message: "é'".repeat(100_000) };
	assert.equal(sent(publish(body)), `sent\n${JSON.stringify(body)}`);
	assert.equal(sent(publish(body, undefined, "missing.bin")), "");
});

test("a message passes through the publish form unchanged", () => {
	for (let n = 0; n < CASES; n++) {
		const [key, message, header] = [text(), text(), text()];
		const record = { key, message, headers: { h: header }, partition: 0, offset: 0, timestamp: 0, size: 0 };
		const request = requestOf("topic", draftOf(record), "");
		assert.deepEqual(bytesOf(`${request.key}`, request.key_encoding), bytesOf(key));
		assert.deepEqual(bytesOf(`${request.message}`, request.message_encoding), bytesOf(message));
		assert(
			[header, { base64: toBase64(bytesOf(header)) }].some(
				(it) => JSON.stringify(it) === JSON.stringify(request.headers?.h),
			),
		);
	}
});

test("sizes, durations and bytes are read as they are written", () => {
	for (let n = 0; n < CASES; n++) {
		const value = (1 + below(5000)) * ([1, 1000, 1024, 6e4, 2 ** 30][n % 5] ?? 1);
		assert.equal(parseSize(exact(value, SIZES), ""), value);
		assert.equal(parseDuration(exact(value, DURATIONS), ""), value);
		const bytes = Uint8Array.from(several(20, () => below(256)));
		assert.deepEqual(parseHex(toHex(bytes), ""), bytes);
	}
	for (const wrong of ["7", "1.5h", "-1d", "9".repeat(20) + "d"])
		assert.throws(() => parseDuration(wrong, ""), InputError);
});

test("a position is an offset, an age or an existing time", () => {
	assert.equal(parsePosition(" 42 ", 0), "42");
	for (const offset of ["1769850000", "100000000000000"]) assert.equal(parsePosition(offset, 0, 2e14), offset);
	for (const time of ["1769850000", "1769850000000", "1769850000000999"])
		assert.equal(parsePosition(time, 0, 100), "2026-01-31T09:00:00.000Z");
	assert.equal(parsePosition("15m", 36e5), "1970-01-01T00:45:00.000Z");
	assert.equal(parsePosition("2026-01-31t14:30+05:30", 0), "2026-01-31T09:00:00.000Z");
	for (const wrong of ["", "2026-02-31", "2026-13-01", "2026-01-31 25:00"])
		assert.throws(() => parsePosition(wrong, 0), InputError);
});

test("events are the same wherever their stream is cut", () => {
	const stream =
		'retry: 1000\nid: a\n\nid: b\ndata: "\u2028 id: é"\n\n: heartbeat\n\nevent: gap\ndata: {}\n\ndata: unfinished';
	for (let at = 0; at <= stream.length; at++) {
		const parser = new EventParser();
		assert.deepEqual(
			[stream.slice(0, at), stream.slice(at)].flatMap((chunk) => parser.push(chunk)),
			[{ id: "a" }, { id: "b", data: '"\u2028 id: é"' }, {}, { event: "gap", data: "{}" }],
		);
	}
});

test("the hypercube has a corner for every id, and joins ids that differ in one bit", () => {
	for (const ids of [[0], [0, 1, 2], [4, 5, 64, 65], Array.from({ length: 16 }, (_, id) => id)]) {
		const { corners, edges } = layOut(ids) ?? assert.fail(`${ids}`);
		assert(ids.every((id) => corners.some((corner) => corner.id === id)));
		assert.equal(edges.length, (corners.length * Math.log2(corners.length)) / 2);
		assert(edges.every(([from, to]) => Number.isInteger(Math.log2(to.id - from.id))));
	}
	assert.equal(layOut([0, 31]), null);
});

test("an edge node that is away advises no recovery of its hubs", async () => {
	Object.assign(globalThis, { location: new URL("http://localhost/console/"), addEventListener() {} });
	const { problemsOf } = await import("../web/views/overview/problems.js");
	const nodes = [
		{ id: 0, liveness: "down" },
		{ id: 3, liveness: "alive", edge: {} },
	];
	/** @param {number} id */
	const texts = (id) => {
		const status = { id, nodes, has_majority: false, unsent_messages: 69 };
		return problemsOf(/** @type {any} */ ({ status, samples: [] }), [], []).map((it) => it.text);
	};
	assert.deepEqual(texts(3), ["This edge node is away, with 69 unsent messages"]);
	assert.equal(texts(0)[0], "This node reaches no majority of the voters");
});

test("names that differ only in spaces look different", () => {
	assert.deepEqual(["a b", " a", "a /b", "a  b", " "].map(visibleName), ["a b", "␣a", "a␣/b", "a␣␣b", "␣"]);
});

test("the labels of an axis are exact, and those of counts are whole", () => {
	for (const step of tickSteps(1).filter((it) => it < 100)) {
		for (const tick of [step, 3 * step]) assert(Math.abs(Number(rounded(tick)) - tick) < 1e-9, `${tick}`);
	}
	assert.deepEqual(tickSteps(10).slice(0, 5), [1, 2, 5, 10, 20]);
});

test("a history without a node's share does not replace a complete one", () => {
	/** @param {number} time @param {number} rate */
	const sample = (time, rate) => ({
		time,
		rates: { records_published: 0, bytes_published: 0, records_delivered: rate, bytes_delivered: rate },
	});
	const kept = [sample(0, 8), sample(5000, 8), sample(10_000, 5)];
	const fresh = [sample(5000, 3), sample(10_000, 8), sample(900_000, 3)];
	assert.deepEqual(mergeHistory(kept, fresh), [sample(5000, 8), sample(10_000, 8), sample(900_000, 3)]);
});

test("a reason is summarised by the line that names the error", () => {
	const frames = '  File "worker.py", line 3, in send\n    job["to"]';
	const python = `Traceback (most recent call last):\n${frames}\nKeyError: 'to'\n`;
	for (const [reason, expected] of Object.entries({
		"status 500": "status 500",
		[python]: "… KeyError: 'to'",
		[`exit code 1: st):\n${frames}\nKeyError: 'to'`]: "… KeyError: 'to'",
		"exit code 1: /w.js:3\n  throw e;\n  ^\n\nTypeError: no address\n    at send (/w.js:3:9)":
			"TypeError: no address …",
		"first\r\nsecond": "first …",
	})) {
		assert.equal(headline(reason), expected);
	}
	assert.deepEqual(byHeadline(["a", python, python]), [
		["… KeyError: 'to'", 2],
		["a", 1],
	]);
});
