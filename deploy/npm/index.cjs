// Starts temporary Hark nodes for an application's tests. This is CommonJS, which Jest can load too.

const { spawn } = require("node:child_process");
const { once } = require("node:events");
const { join } = require("node:path");
// Unlike the global timers, these keep running while a test fakes the clock.
const { clearTimeout, setTimeout } = require("node:timers");

/** @import { ChildProcessWithoutNullStreams as Supervisor } from "node:child_process" */
/** @import { Socket } from "node:net" */

const program = join(__dirname, "hark");
// A timer with a longer delay fires at once.
const DELAY_MAX = 2 ** 31 - 1;

/** @type {typeof import("./types.d.ts").startNode} */
async function startNode(options = [], { timeout = 30_000 } = {}) {
	if (!Array.isArray(options))
		throw new TypeError('startNode takes its options as an array, as in ["--retention", "1h"]');

	// In its own session, the supervisor survives a signal to this process group, and can clean up.
	const supervisor = spawn("/bin/sh", [join(__dirname, "temporary-node"), program, ...options], { detached: true });
	await once(supervisor, "spawn");
	const closed = once(supervisor, "close");

	const stop = async () => {
		keepProcessAlive(supervisor, true);
		supervisor.stdin.destroy();
		await closed;
	};

	let errors = "";
	supervisor.stderr.setEncoding("utf8").on("data", (text) => (errors += text));

	try {
		const { http, kafka, mqtt } = JSON.parse(await firstLine(supervisor, timeout));
		keepProcessAlive(supervisor, false);
		return { url: http, kafka, mqtt, messages: () => errors, stop, [Symbol.asyncDispose]: stop };
	} catch (cause) {
		await stop();
		throw new Error(`the Hark node did not start\n${errors}`.trim(), { cause });
	}
}

/**
 * @param {Supervisor} supervisor
 * @param {number} timeout
 * @returns {Promise<string>}
 */
function firstLine({ stdout }, timeout) {
	/** @type {PromiseWithResolvers<string>} */
	const { promise, resolve, reject } = Promise.withResolvers();
	const delay = Math.min(timeout, DELAY_MAX);
	const timer = setTimeout(() => reject(new Error(`it was not ready after ${timeout} ms`)), delay);

	let output = "";
	stdout.setEncoding("utf8").on("data", (text) => {
		output += text;
		if (output.includes("\n")) resolve(output);
	});
	stdout.on("end", () => reject(new Error("it has exited")));

	return promise.finally(() => clearTimeout(timer));
}

/**
 * A node that a test has forgotten to stop must not keep the process from exiting.
 * @param {Supervisor} supervisor
 * @param {boolean} isAwaited
 */
function keepProcessAlive(supervisor, isAwaited) {
	const pipes = /** @type {Socket[]} */ (supervisor.stdio.filter((it) => it && !it.destroyed));
	for (const handle of [supervisor, ...pipes]) {
		if (isAwaited) handle.ref();
		else handle.unref();
	}
}

module.exports = { program, startNode };
