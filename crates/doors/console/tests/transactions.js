// Open transactions on a single node.

import assert from "node:assert/strict";
import { audit, command, press, scenario, sees, seesColumn } from "./support/browser.js";
import { openTransaction } from "./support/kafka.js";
import { MARKUP, api } from "./support/nodes.js";

scenario("an open transaction is named by its topic, group and queue, and is aborted", async (page) => {
	await api("POST /admin/topics", { name: "held", partitions: 3 });
	await api("POST /publish", { topic: "held", message: "earlier", partition: 0 });
	const member = { group: "waiters", consumer: "one" };
	const { cursor } = await api("POST /poll", { ...member, topic: "held" });
	await api("POST /commit", { ...member, cursor });
	await api("POST /unsubscribe", member);
	await api("POST /take", { topic: "held", group: "idlers", max: 1, lease_ms: 36e5 });
	await openTransaction(MARKUP, "held", [2, 0]);
	await api("POST /publish", { topic: "held", message: "later", partition: 0 });
	for (const group of ["waiters", "idlers"]) {
		await page.goto(`/ui/#/groups/${group}`);
		await sees(page.getByRole("heading"), group);
		await sees(page, `The transaction ${MARKUP} holds back the readers of partitions 0 and 2 of held.`);
		await sees(page, "has a timeout of 10 min");
		await page.getByRole("button", { name: `Abort ${MARKUP}` }).waitFor();
	}
	// A user who may not list the transaction still gets the node's finding.
	await page.route("**/admin/transactions", (route) => route.fulfill({ json: { transactions: [] } }));
	await sees(page.locator("code"), "hark transaction abort");
	await page.unrouteAll();

	await page.goto("/ui/#/topics/held");
	await sees(page, `The transaction ${MARKUP} holds back the readers of partitions 0 and 2.`);
	await sees(page, /It began \d+ s ago, and has a timeout of 10 min/);
	await audit(page);
	await press(page, `Abort ${MARKUP}`);
	await sees(page, "discards the transaction's messages in held");
	await audit(page);
	assert.match(await command(page, "hark"), /^hark transaction abort '<img/);
	assert.equal((await api("GET /admin/transactions")).transactions.length, 1);
	await press(page, "Abort transaction");
	await page.getByText("holds back the readers").waitFor({ state: "detached" });
	await page.locator(".tabs:focus").waitFor();
	await seesColumn(page, "Messages", "Message", ["later", "earlier"]);
});

scenario("the focus stays in the page if a refresh removes a button before its dialog closes", async (page) => {
	await api("POST /admin/topics", { name: "raced", partitions: 1 });
	await openTransaction("racer", "raced", [0]);
	await page.route("**/admin/transactions/abort", async (route) => {
		const response = await route.fetch();
		await page.getByText("holds back the readers").waitFor({ state: "detached" });
		await route.fulfill({ response });
	});
	await page.goto("/ui/#/topics/raced");
	await press(page, "Abort racer");
	await press(page, "Abort transaction");
	await page.locator(".tabs:focus").waitFor();
});

scenario("a topic names only its oldest transactions, and offers to abort only a producer's open one", async (page) => {
	await api("POST /admin/topics", { name: "busy" });
	/** @type {[id: string, state: string, age_ms: number, topic: string][]} */
	const rows = [
		["elsewhere", "open", 9000, "other"],
		["decided", "committing", 8000, "busy"],
		["request 17", "open", 7000, "busy"],
		["x".repeat(1024), "open", 6000, "busy"],
		["fourth", "open", 2000, "busy"],
		["young", "open", 1999, "busy"],
	];
	const transactions = rows.map(([id, state, age_ms, topic]) => ({
		id,
		state,
		age_ms,
		timeout_ms: 10_000,
		partitions: [{ topic, partition: 0 }],
		groups: [],
	}));
	await page.route("**/admin/transactions", (route) => route.fulfill({ json: { transactions } }));
	await page.goto("/ui/#/topics/busy");
	await sees(page, "Readers also wait for 1 younger transaction.");
	await sees(page, "and is committing");
	assert.deepEqual(await page.locator(".notice bdi").allInnerTexts(), ["decided", "request 17", "x".repeat(1024)]);
	assert.equal(await page.getByRole("button", { name: "Abort" }).count(), 1);
	await audit(page);
});
