// The nodes that crates/hark/tests/e2e/console.rs has started for this file.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { once } from "node:events";
import { dirname } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";

export const DEADLINE_MS = 60_000;
export const NODES = (process.env.TEST_NODES ?? "").split(",");
/** Text that runs a script, loads from another origin, or reorders the page if it is not treated as text. */
export const MARKUP = `<img src=//other.invalid/x onerror=alert(1)>"'&<b>`;

/** The login of `api`, as `USER:PASSWORD`. */
export const login = { value: "" };

/**
 * Calls the HTTP API as another client would.
 * @param {string} line The method and the path. @param {unknown} [body] JSON, or a string that is sent as NDJSON.
 * @returns {Promise<any>}
 */
export async function api(line, body, node = 0) {
	const [method, path] = line.split(" ");
	const isLines = typeof body === "string";
	const headers = new Headers({ "content-type": isLines ? "application/x-ndjson" : "application/json" });
	if (login.value) headers.set("authorization", `Basic ${Buffer.from(login.value).toString("base64")}`);
	const response = await fetch(`${NODES[node]}${path}`, {
		method,
		headers,
		body: isLines ? body : JSON.stringify(body),
	});
	const text = await response.text();
	assert(response.ok, `${line}: ${text}`);
	return JSON.parse(text);
}

/** @param {string} topic @param {number} count @param {(n: number) => object} record */
export function publishMany(topic, count, record, node = 0) {
	const lines = Array.from({ length: count }, (_, n) => `${JSON.stringify(record(n))}\n`);
	return api(`POST /topics/${topic}/records`, lines.join(""), node);
}

/** Creates a topic, and waits until every node knows it. @param {{name: string} & Record<string, unknown>} topic */
export async function createEverywhere(topic) {
	await api("POST /admin/topics", topic);
	for (const node of NODES.keys()) await eventually(() => api(`GET /admin/topics/${topic.name}`, undefined, node));
}

/** Returns the stored messages of a topic, oldest first. @param {string} topic @returns {Promise<Api.Message[]>} */
export const stored = async (topic) => (await api(`GET /topics/${topic}/browse?order=oldest&max=1000`)).records;

/** Runs a command that the console shows, and returns its output. @param {string} command */
export async function shell(command, timeout = DEADLINE_MS) {
	const env = { PATH: `${dirname(process.env.TEST_PROGRAM ?? "")}:${process.env.PATH}` };
	const { stdout } = await promisify(execFile)("bash", ["-c", command], { env, timeout });
	return stdout;
}

/** @param {`kill ${number}` | `start ${number}` | `${"cut" | "heal"} ${number} ${number}`} request */
export async function fault(request) {
	process.stdout.write(`\nfault: ${request}\n`);
	await once(process.stdin.resume(), "data");
	process.stdin.pause();
}

/** Repeats `check` until it stops throwing. @template T @param {() => Promise<T>} check */
export async function eventually(check) {
	for (const deadline = Date.now() + DEADLINE_MS; ; await sleep(100)) {
		try {
			return await check();
		} catch (error) {
			if (Date.now() > deadline) throw error;
		}
	}
}
