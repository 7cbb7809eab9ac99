// node lock.mjs NAME SECONDS: takes a lock for that long, and then saves a line of its input, unless it has lost the lock.

import { once } from "node:events";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";

import { ConflictError, Hark } from "hark-client";

const hark = new Hark();
const [key = "report", seconds = "30"] = process.argv.slice(2);

/**
 * Returns the receipt, or `null` after a conflict.
 * @param {string} topic
 * @param {object} value
 * @param {string | undefined} version
 */
async function replace(topic, value, version) {
	try {
		return await hark.publishIf(topic, [value], { key, version });
	} catch (error) {
		if (error instanceof ConflictError) return null;
		throw error;
	}
}

/** Waits until the lock is free or has expired. Returns a fencing token above all earlier ones, and the lock's version. */
async function acquire() {
	for (;;) {
		const lock = await hark.last("locks", { key });
		const state = lock?.json() ?? { token: 0, until: 0 };
		const now = Date.now() / 1000;
		if (state.until <= now) {
			const token = state.token + 1;
			const taken = await replace("locks", { token, until: now + Number(seconds) }, lock?.version);
			if (taken) return { token, version: taken.version };
		}
		await sleep(100);
	}
}

/**
 * Writes the resource that the lock protects, unless a later holder has written it.
 * @param {string} text
 * @param {number} token
 */
async function save(text, token) {
	for (;;) {
		const stored = await hark.last("documents", { key });
		if (stored && stored.json().token > token) return false;
		if (await replace("documents", { token, text }, stored?.version)) return true;
	}
}

const { token, version } = await acquire();
console.log(`locked with token ${token}`);

const input = createInterface({ input: process.stdin });
const [line] = await once(input, "line");
input.close();
console.log((await save(line, token)) ? "saved" : "fenced");

// The release has no effect if another program holds the lock by now.
await replace("locks", { token, until: 0 }, version);
