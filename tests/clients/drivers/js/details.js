// Tests the parts of the API that the driver protocol lacks. The arguments are a topic with 70 partitions, and a node with
// TLS. HARK_SERVER names the cluster. The process must exit by itself, and without a warning.

import assert from "node:assert/strict";
import { once } from "node:events";
import { readFile, readdir } from "node:fs/promises";
import { createServer } from "node:http";
import { after, describe, test } from "node:test";
import { decodeCursor } from "../../../../clients/js/src/cursor.js";
import { Hark, Reject } from "../../../../clients/js/src/index.js";
import { readEvents } from "../../../../clients/js/src/streams.js";

const ROOT = new URL("../../../../", import.meta.url);
const [wide = "", tlsServer] = process.argv.slice(2);
const hark = new Hark(undefined, { onError: () => {} });
process.on("warning", (warning) => assert.fail(warning));
after(() => void setTimeout(() => assert.fail("the client keeps the process alive"), 20_000).unref());

/** Runs `body` against a server that is not Hark. @param {import("node:http").RequestListener} listener @param {(address: string) => Promise<unknown>} body */
async function withServer(listener, body) {
	const server = createServer(listener).listen(0, "127.0.0.1");
	await once(server, "listening");
	try {
		await body(`127.0.0.1:${/** @type {import("node:net").AddressInfo} */ (server.address()).port}`);
	} finally {
		server.close().closeAllConnections();
	}
}

/** @param {string} path */
const read = (path) => readFile(new URL(path, ROOT), "utf8");

describe("the JavaScript client", { concurrency: true }, () => {
	test("its codes are those of the manual, and its versions that of Hark", async () => {
		const pages = (await readdir(new URL("docs/errors", ROOT))).filter((it) => it !== "README.md");
		const union = (await read("clients/js/src/errors.js")).split("ServerCode")[0]?.match(/(?<=")\w+(?=")/g);
		assert.deepEqual(union?.toSorted(), pages.map((it) => it.replace(".md", "")).sort());
		const version = (await read("Cargo.toml")).match(/^version = "(.*)"/m)?.[1];
		for (const it of ["package.json", "clients/js/package.json"])
			assert.equal(JSON.parse(await read(it)).version, version);
	});

	test("wrong arguments are refused at once", async () => {
		assert.throws(() => new Hark("http://ann:secret@127.0.0.1"), /cannot contain a login/);
		assert.throws(() => new Hark(" , "), /empty/);
		assert.throws(() => new Hark(undefined, { token: "secret\nline" }), /^TypeError: a token must be/);
		await assert.rejects(hark.publish(wide, undefined), TypeError);
		await assert.rejects(hark.publish(wide, new Blob([])), /arrayBuffer/);
		// @ts-expect-error: the option is `start`
		await assert.rejects(hark.subscribe(wide, { from: "earliest" }), /unknown option 'from'/);
		await assert.rejects(hark.subscribe(wide, { cursor: "nonsense" }), { code: "invalid_cursor" });
		await assert.rejects(new Hark(`https://${tlsServer}`).last(wide), { code: "untrusted_certificate" });
	});

	test("another kind of server is named", () =>
		withServer(
			(_, response) => response.end("<html>"),
			(address) => assert.rejects(new Hark(address).last(wide), { name: "InvalidError", code: "invalid_response" }),
		));

	test("a JWT is renewed before it expires, once for all requests", () => {
		/** @type {Set<unknown>} */
		const seen = new Set();
		let calls = 0;
		const token = () => `${calls++}.${btoa(JSON.stringify({ exp: Date.now() / 1000 + (calls > 1 ? 600 : 1) }))}.x`;
		return withServer(
			(request, response) => seen.add(request.headers.authorization) && response.end('{"record":null}'),
			async (address) => {
				const client = new Hark(address, { token });
				await Promise.all([1, 2, 3].map(() => client.last("t")));
				await new Promise((resolve) => setTimeout(resolve, 1100));
				await Promise.all([1, 2, 3].map(() => client.last("t")));
				assert.deepEqual([calls, seen.size], [2, 2]);
			},
		);
	});

	test("a signal ends a request that hangs", () =>
		withServer(
			() => {},
			(address) =>
				assert.rejects(new Hark(address).publish("t", 1, { signal: AbortSignal.timeout(50) }), {
					name: "TimeoutError",
				}),
		));

	test("events may be split at any byte", async () => {
		const bytes = new TextEncoder().encode('retry: 1\nid: a\n\n: heartbeat\n\nid: b\ndata: {"message":"拜: 🙂"}\n\n');
		const body = new ReadableStream({
			start(stream) {
				for (const byte of bytes) stream.enqueue(Uint8Array.of(byte));
				stream.close();
			},
		});
		const frames = [];
		for await (const it of readEvents(new Response(body), "")) frames.push(...it.filter((frame) => frame.cursor));
		assert.deepEqual(frames.at(-1), { record: { message: "拜: 🙂" }, cursor: "b" });
	});

	test("big integers, views of buffers and deletions arrive", async () => {
		const topic = `${wide}.values`;
		await hark.publish(topic, { n: -(2n ** 63n) });
		assert.equal((await hark.last(topic))?.text, '{"n":-9223372036854775808}');
		await hark.publish(topic, Buffer.from([1, 255, 3]).subarray(1, 2), { key: "k" });
		const original = await hark.last(topic);
		assert.deepEqual(original?.data, Uint8Array.of(255));
		await hark.publish(topic, null, { key: "k", headers: original?.headers });
		assert.equal(await hark.last(topic), null);
		const newest = await hark.subscribe(topic, { start: "last:1" });
		assert.equal((await newest.next()).value?.isTombstone, true);
		newest.close();
	});

	test("one signal ends many subscriptions, and close ends one quietly", async () => {
		const stop = new AbortController();
		const subscribe = () => hark.subscribe(`${wide}.quiet`, { signal: stop.signal });
		const [closed, ...others] = await Promise.all(Array.from({ length: 15 }, subscribe));
		const waiting = closed?.next();
		closed?.close();
		assert.equal((await waiting)?.done, true);
		// The last one is never read.
		const ended = others.slice(0, -1).map((it) => assert.rejects(it.next(), { name: "AbortError" }));
		stop.abort();
		await Promise.all(ended);
	});

	test("members that stop within a response repeat nothing", async () => {
		const producer = hark.producer(wide);
		for (let n = 0; n < 120; n++) await producer.send(n, { key: `${n % 9}` });
		await producer.flush();
		/** @type {Set<string>} */
		const texts = new Set();
		for await (const message of await hark.subscribe(wide, { start: "earliest" })) {
			if (texts.add(message.text).size === 120) break;
		}
		for (const count of [50, 0]) {
			const stop = new AbortController();
			const handler = (/** @type {{text: string}} */ { text }) => {
				assert(texts.delete(text), `${text} is repeated`);
				if (texts.size === count) stop.abort();
			};
			await hark.consume(wide, wide, handler, { signal: stop.signal });
		}
	});

	test("a handler may use transactions for some messages, and catch their errors", async () => {
		const [input, output] = [`${wide}.in`, `${wide}.out`];
		await hark.transaction((tx) => [..."abcde"].forEach((it) => tx.publish(input, it)));
		const results = await hark.subscribe(output);
		const stop = new AbortController();
		const handler = async (/** @type {import("../../../../clients/js/src/index.js").Message} */ message) => {
			if (message.text === "e") stop.abort();
			if (message.text !== "c") return;
			const transaction = hark.transaction((tx) => {
				tx.publish(output, "C");
				tx.commit(message);
			});
			await transaction.catch(() => {});
		};
		await hark.consume(input, input, handler, { signal: stop.signal });
		await hark.publish(output, "end");
		assert.deepEqual([(await results.next()).value?.text, (await results.next()).value?.text], ["C", "end"]);
		results.close();
	});

	test("collections, errors, numeric keys and a Headers object keep their contents", async () => {
		const topic = `${wide}.plain`;
		const value = [new Map([["a", new Set([1])]]), new RangeError("bad")];
		await hark.publish(topic, value, { key: 42, headers: new Headers({ source: "shop" }) });
		await hark.publish(topic, "later", { delayMs: 1e6 + 0.5 });

		const messages = await hark.subscribe(topic, { key: 42, start: "earliest" });
		const { text, headers } = (await messages.next()).value ?? assert.fail();
		messages.close();
		assert.deepEqual([text, headers.source], ['[{"a":[1]},{"name":"RangeError","message":"bad"}]', "shop"]);
	});

	test("rare cursors are decoded", () => {
		const id = Array(8).fill(7);
		const runs = [2, ...id, ...id, 2, 0, 2, 2, 0, 10, 0, 0, 1, 0, 0];
		const sparse = [48, 1, 1, 1, 3, 9, 1, ...id, 5, 1, 4, 3, 0xac, 2];
		const decode = (/** @type {number[]} */ bytes) =>
			Object.fromEntries(decodeCursor(Buffer.from(bytes).toString("base64url")).get("07".repeat(8)) ?? []);
		assert.deepEqual([runs, sparse].map(decode), [
			{ 0: 5, 1: 5, 2: 4, 5: 4 },
			{ 1: 4, 3: 300 },
		]);
	});

	test("a handler keeps a closed client until it returns", async () => {
		const topic = `${wide}.closing`;
		const client = new Hark();
		await client.publish(topic, "job");
		const waiting = (await client.subscribe(`${topic}.quiet`)).next();

		/** @type {string[]} */
		const texts = [];
		await client.work(topic, topic, async () => {
			void client.close();
			for await (const it of await client.subscribe(topic, { start: "earliest", until: "end" })) texts.push(it.text);
		});
		assert.deepEqual([texts, (await waiting).done], [["job"], true]);
		await assert.rejects(client.publish(topic, "late"), { code: "client_closed" });
	});

	test("a flush counts the refused messages", async () => {
		const topic = `${wide}.small`;
		await hark.createTopic(topic, { config: { max_message_bytes: 1000 } });
		const producer = hark.producer(topic);
		for (const size of [2000, 1, 2000, 2000]) await producer.send("x".repeat(size));
		await assert.rejects(producer.flush(), { code: "message_too_large", message: /3 messages were refused/ });
	});

	test("a rejected job fails at once, with its cause", async () => {
		const topic = `${wide}.jobs`;
		await hark.publish(topic, "job");
		const stop = new AbortController();
		const handler = () => {
			stop.abort();
			throw new Reject("no address", { cause: new RangeError("empty") });
		};
		await hark.work(topic, topic, handler, { signal: stop.signal });
		// The scenario checks the queue.
	});
});
