// node account.mjs NAME AMOUNT: deposits an amount, or withdraws a negative one for a fee. The balance stays at 0 or more.

import { ConflictError, Hark } from "hark-client";

const FEE = 1;

const hark = new Hark();

/**
 * Replays the account's events. Returns its balance, and the version of its last event.
 * @param {string} key
 */
async function load(key) {
	const newest = await hark.last("accounts", { key, requireCurrent: true });
	if (!newest) return { balance: 0, version: null };

	let balance = 0;
	for await (const event of await hark.subscribe("accounts", { key, start: "earliest" })) {
		// A tombstone has deleted the account.
		balance = event.isTombstone ? 0 : balance + event.json().amount;
		if (event.version === newest.version) break;
	}
	return { balance, version: newest.version };
}

/**
 * @param {string} key
 * @param {number} amount
 */
async function book(key, amount) {
	const amounts = amount >= 0 ? { deposited: amount } : { withdrawn: amount, charged: -FEE };
	const events = Object.entries(amounts).map(([type, it]) => ({ type, amount: it }));
	for (;;) {
		const { balance, version } = await load(key);
		const after = events.reduce((sum, event) => sum + event.amount, balance);
		if (after < 0) return `refused: the balance is ${balance}`;
		try {
			await hark.publishIf("accounts", events, { key, version });
			return `the balance is ${after}`;
		} catch (error) {
			// After a conflict, the decision rests on an outdated balance, so make it again.
			if (!(error instanceof ConflictError)) throw error;
		}
	}
}

const [name = "ann", amount = "0"] = process.argv.slice(2);
console.log(await book(name, Number(amount)));
