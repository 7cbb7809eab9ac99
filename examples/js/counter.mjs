// node counter.mjs NAME: adds one to a counter, and prints its new value.

import { ConflictError, Hark } from "hark-client";

const hark = new Hark();

/** @param {string} key */
async function increment(key) {
	for (;;) {
		const current = await hark.last("counters", { key });
		const count = (current?.json() ?? 0) + 1;
		try {
			await hark.publishIf("counters", [count], { key, version: current?.version });
			return count;
		} catch (error) {
			// After a conflict, another program was faster, so read again.
			if (!(error instanceof ConflictError)) throw error;
		}
	}
}

const [name = "visits"] = process.argv.slice(2);
console.log(String(await increment(name)));
