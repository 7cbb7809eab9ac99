// Topics and groups on a single node.

import assert from "node:assert/strict";
import { audit, column, command, field, fill, follow, press, scenario, sees, seesColumn } from "./support/browser.js";
import { MARKUP, api, eventually, publishMany, shell } from "./support/nodes.js";
import { startProxy } from "./support/proxy.js";

const PROXY_URL = await startProxy("/a/b");

/** Reads and commits `count` messages, and leaves the group. @param {string} group @param {string} topic @param {number} count */
async function consume(group, topic, count) {
	const member = { group, consumer: MARKUP };
	const { cursor } = await api("POST /poll", { ...member, topic, from: "earliest", max: count });
	await api("POST /commit", { ...member, cursor });
	await api("POST /unsubscribe", member);
}

scenario("empty lists say what to do next", async (page) => {
	for (const [path, text] of Object.entries({
		topics: "No topics yet",
		groups: "No groups yet",
		"%zz": "Page not found",
	})) {
		await page.goto(`/ui/#/${path}`);
		await sees(page, text);
		await audit(page);
	}
});

scenario(
	"a topic is created, configured and deleted",
	async (page) => {
		await page.goto("/ui/#/topics");
		await press(page, "New topic");
		await fill(page, { Name: MARKUP, Partitions: "4", Retention: "7" });
		await press(page, "Create topic");
		await sees(page.getByRole("alert"), "Retention must be a number with a unit");
		await fill(page, { Retention: "7d" });
		await press(page, "Create topic");
		await sees(page.getByRole("alert"), /topic name/i);
		await audit(page);
		await fill(page, { Name: "orders" });
		await shell((await command(page, "hark")).replace("orders", "twin"));
		await press(page, "Create topic");
		await sees(page, "4 partitions");
		assert.deepEqual((await api("GET /admin/topics/twin")).config, { retention_ms: 7 * 864e5 });

		await follow(page, "Settings");
		await fill(page, { "Retained size": "2GiB" });
		await api("PATCH /admin/topics/orders", { retention_ms: 36e5 });
		await eventually(async () => assert.equal(await field(page, "Retention").inputValue(), "1h"));
		await audit(page);
		await press(page, "Save");
		await sees(page, "Saved the settings");
		assert.deepEqual((await api("GET /admin/topics/orders")).config, { retention_ms: 36e5, retention_bytes: 2 ** 31 });

		const status = { ...(await api("GET /status")), shared_settings: ["retention=7d"] };
		await page.route("**/status", (route) => route.fulfill({ json: status }));
		await fill(page, { Retention: "No Limit" });
		await press(page, "Save");
		await eventually(async () => assert.equal(await field(page, "Retention").inputValue(), "no limit"));
		await page.getByPlaceholder("default: 7d").waitFor();

		await press(page, "Delete topic");
		const dialog = page.getByRole("dialog");
		await press(dialog, "Delete topic");
		await sees(dialog, "The name does not match");
		await fill(dialog, { "Type the name to confirm": "orders" });
		await press(dialog, "Delete topic");
		await seesColumn(page, "Topics", "Name", ["twin"]);
		await sees(page.getByRole("columnheader"), "before compaction");
	},
	{ provoked: /status of 400|404 .*topics\/orders$/ },
);

scenario("a sort covers all pages, a filter starts again at the first, and long names wrap", async (page) => {
	const names = Array.from({ length: 60 }, (_, n) => `list.${n + 10}`);
	await Promise.all(names.map((name) => api("POST /admin/topics", { name, partitions: 1 })));
	await page.goto("/ui/#/topics?q=list");
	await seesColumn(page, "Topics", "Name", names.slice(0, 50));
	await press(page, "Next");
	await seesColumn(page, "Topics", "Name", names.slice(50));
	await audit(page);
	await fill(page, { "Filter by name": "LIST.11" });
	await seesColumn(page, "Topics", "Name", ["list.11"]);

	await api("POST /publish", { topic: "list.69", message: "large" });
	await fill(page, { "Filter by name": "list" });
	await press(page, "Size");
	await seesColumn(page, "Topics", "Name", ["list.69", ...names.slice(0, 49)]);
	await press(page, "Size");
	await seesColumn(page, "Topics", "Name", names.slice(0, 50));
	const json = { ...(await api("GET /admin/topics?max=50")), total: 1001 };
	await page.route(/contains=many/, (route) => route.fulfill({ json }));
	await fill(page, { "Filter by name": "many" });
	await sees(page, "The list is too long to sort.");

	const long = "shop-analytics-KSTREAM-AGGREGATE-STATE-STORE-0000000003-repartition";
	await api("POST /admin/topics", { name: long, partitions: 1 });
	await page.setViewportSize({ width: 360, height: 740 });
	await fill(page, { "Filter by name": "shop" });
	assert(await page.getByRole("cell", { name: long }).evaluate((cell) => cell.scrollWidth <= cell.clientWidth));
});

scenario("the keyboard alone creates a topic, publishes, and opens the message", async (page) => {
	/** @param {import("playwright-core").Locator} target */
	async function tabTo(target) {
		await target.waitFor();
		for (let presses = 0; !(await target.evaluate((element) => element === document.activeElement)); presses++) {
			assert(presses < 60, "the element cannot be reached");
			await page.keyboard.press("Tab");
		}
	}
	/** @param {"link" | "button"} role @param {string | RegExp} name */
	const activate = (role, name) =>
		tabTo(page.getByRole(role, { name, exact: true })).then(() => page.keyboard.press("Enter"));
	await page.goto("/ui/");
	await activate("link", "Topics");
	await activate("button", "New topic");
	await page.locator("dialog input:focus").waitFor();
	await page.keyboard.type("typed\n");
	await activate("link", "Publish");
	await tabTo(field(page, "Message"));
	await page.keyboard.type("by keyboard");
	await activate("button", "Publish");
	await sees(page, "On 1 disk.");
	await activate("link", "Messages");
	await activate("link", /\d\d:\d\d:\d\d/);
	await sees(field(page, "Message body"), "by keyboard");
	await page.keyboard.press("Escape");
	await page.locator("table a:focus").waitFor();
});

scenario("a stuck group says why, and is reset to each kind of position", async (page) => {
	await api("POST /admin/topics", { name: "jobs", partitions: 1 });
	const start = Date.now() - 3.5 * 36e5;
	await publishMany("jobs", 100, (n) => ({ message: `${n}`, timestamp: start + 1000 * n }));
	await consume("workers", "jobs", 50);
	await page.goto("/ui/");
	await sees(page, "Group workers is 50 messages behind");
	await follow(page, "Groups & queues");
	await seesColumn(page, "Groups", "Oldest unread", ["3 h"]);
	await seesColumn(page, "Groups", "State", ["no members"]);
	await audit(page);
	await follow(page, "workers");
	await follow(page, "50");
	await eventually(async () => assert.equal((await column(page, "Messages", "Message"))[0], "50"));
	const time = (await column(page, "Messages", "Time"))[20] ?? "";
	await page.goBack();

	for (const [target, position, offset] of [
		["Start", "", "0"],
		["Time or offset", "20", "20"],
		["Time or offset", time, "70"],
		["End", "", "100"],
	]) {
		await press(page, "Reset");
		await page.getByRole("radio", { name: target }).check();
		if (position) await fill(page, { Position: position });
		if (position === time) await audit(page);
		await press(page, "Reset group");
		await seesColumn(page, "Partitions", "Next offset", [offset ?? ""]);
	}
	await api("POST /subscribe", { group: "workers", consumer: MARKUP, topic: "jobs" });
	await seesColumn(page, "Partitions", "Consumer", [MARKUP]);
	await audit(page);
});

scenario("a group that is reset to the start of a gossip topic shows its lag", async (page) => {
	await api("POST /admin/topics", { name: "chat", mode: "gossip" });
	await publishMany("chat", 20, (n) => ({ message: `${n}` }));
	await consume("chatters", "chat", 3);
	await page.goto("/ui/#/groups/chatters");
	await seesColumn(page, "Partitions", "Lag", ["17"]);
	await press(page, "Reset");
	await press(page, "Reset group");
	await seesColumn(page, "Partitions", "Lag", ["20"]);
	const { records } = await api("POST /poll", { group: "chatters", consumer: "one", topic: "chat" });
	assert.equal(records.length, 20);
});

scenario(
	"groups with odd names open, reload and are deleted",
	async (page) => {
		for (const name of ["a/b", "a%2Fb", "a+b?c#d", "..", `o'brien & "co"`, MARKUP]) {
			await consume(name, "jobs", 1);
			await page.goto("/ui/#/topics/jobs/groups");
			await follow(page, name);
			await page.reload();
			assert.equal(await page.getByRole("heading", { level: 1 }).innerText(), name);
			await press(page, "Reset");
			await shell(await command(page, name.length % 2 ? "hark" : "curl"));
			await press(page, "Close");
			await seesColumn(page, "Partitions", "Next offset", ["0"]);
			await press(page, "Delete");
			await fill(page, { "Type the name to confirm": name });
			await press(page, "Delete group");
			await seesColumn(page, "Groups", "Name", ["chatters", "workers"]);
		}
		await press(page, "Name");
		await seesColumn(page, "Groups", "Name", ["workers", "chatters"]);
	},
	{ provoked: /404 .*admin\/groups\// },
);

scenario(
	"the console works behind a proxy with a path prefix",
	async (page) => {
		await page.goto(PROXY_URL);
		await follow(page, "Topics");
		await page.goto(`${PROXY_URL}ui#/topics/jobs/publish`);
		await fill(page, { Message: "proxied" });
		assert((await command(page, "curl")).includes(`${PROXY_URL}publish`));
		await press(page, "Publish");
		await follow(page, "Open the message");
		await sees(field(page, "Message body"), "proxied");
	},
	{ baseURL: PROXY_URL },
);

scenario("a queue is created, shows its leases and failures, and redrives and discards them", async (page) => {
	const name = `q ${MARKUP}`;
	await publishMany("queued", 53, (n) => ({ message: `job ${n}` }));
	await page.goto("/ui/#/topics/queued/groups");
	await press(page, "New queue");
	await fill(page, { Name: name, Lease: "1h" });
	await press(page, "Create queue");
	await sees(page, "No leased messages");
	const take = { topic: "queued", group: name, consumer: MARKUP, max: 53 };
	/** @type {string[]} */
	const leases = [];
	while (leases.length < 53) for (const { lease } of (await api("POST /take", take)).records) leases.push(lease);
	await api("POST /reject", { group: name, leases: leases.slice(1), reason: MARKUP });
	await seesColumn(page, "Messages", "Worker", [MARKUP]);
	await sees(page, "52 messages have failed.");
	await audit(page);

	await follow(page, "Failed");
	await seesColumn(page, "Messages", "Reason", Array(50).fill(MARKUP));
	await press(page, "Next");
	await seesColumn(page, "Messages", "Message", ["job 51", "job 52"]);
	await page.getByRole("button", { name: "0:52" }).press("Enter");
	await sees(page.getByRole("dialog"), "job 52");
	await page.keyboard.press("Escape");
	await press(page, "Redrive all");
	await fill(page, { "Number of messages": "2" });
	await press(page, "Redrive messages");
	await sees(page, "Redrove 2 messages; 50 still failed");
	await press(page, "Discard all");
	await fill(page, { "Type the name to confirm": name });
	await press(page, "Discard messages");
	await sees(page, "No failed messages");
	await follow(page, "Open messages");
	await seesColumn(page, "Messages", "State", ["leased", "ready", "ready"]);

	await follow(page, "Settings");
	await fill(page, { Lease: "", Attempts: "3", "Messages with the same key": "In any order" });
	await press(page, "Save");
	await sees(page, "Saved the settings");
	await press(page, "Pause");
	await press(page, "Pause queue");
	await sees(page, "The queue is paused");
	const { config } = (await api(`GET /admin/groups/${encodeURIComponent(name)}`)).queue;
	assert.deepEqual(config, { ...config, lease_ms: 30_000, max_attempts: 3, key_order: false, paused: true });
	await page.goto("/ui/#/topics/queued/groups");
	await seesColumn(page, "Groups", "Name", [`${name} queue`]);
});

scenario(
	"the overview leads to a failed message of a queue without lag, which loads in full when opened",
	async (page) => {
		await publishMany("long-jobs", 1, () => ({ message: `${"long ".repeat(1000)}the last words` }));
		const { records } = await api("POST /take", { topic: "long-jobs", group: "drained" });
		await api("POST /reject", { group: "drained", leases: [records[0].lease], reason: "Failed\r\n\tat a\n" });
		await page.goto("/ui/#/");
		await sees(page, "Queue drained has 1 failed message.");
		const listed = page.waitForResponse(/drained\/messages/);
		await follow(page, "Show the messages");
		assert.equal((await (await listed).json()).messages[0].truncated, true);
		await page.getByRole("button", { name: "0:0" }).press("Enter");
		await sees(page.getByRole("dialog"), "the last words");
		assert.equal(await page.locator("dd .lines").first().innerText(), "Failed\n\tat a");
		await seesColumn(page, "Messages", "Reason", ["Failed …"]);
	},
);

scenario("a reset is previewed and moves one partition, and one message is skipped", async (page) => {
	await api("POST /admin/topics", { name: "parted", partitions: 2 });
	await publishMany("parted", 20, (n) => ({ message: `${n}`, partition: n % 2 }));
	await consume("picky", "parted", 1);
	await api("POST /admin/groups/picky/reset", { topic: "parted", from: "2" });
	await api("POST /admin/groups/picky/reset", { topic: "parted", from: "8", partition: 1 });
	await page.goto("/ui/#/groups/picky");
	await press(page, "Reset");
	await page.getByRole("radio", { name: "Time or offset" }).check();
	await fill(page, { Position: "5" });
	await seesColumn(page, "Preview", "Messages", ["3 skipped", "3 repeated"]);
	await fill(page, { Partition: "Partition 1" });
	await seesColumn(page, "Preview", "From", ["8"]);
	assert.match(await command(page, "hark"), / --from 5 --partition 1/);
	await press(page, "Reset group");
	await seesColumn(page, "Partitions", "Next offset", ["2", "5"]);
	await press(page, "Skip one message: parted, partition 0");
	await sees(page, "Skips 1 message and repeats 0.");
	await press(page, "Skip message");
	await seesColumn(page, "Partitions", "Next offset", ["3", "5"]);
});

scenario("selected jobs are redriven or discarded, and a purge leaves the leased and the failed one", async (page) => {
	await publishMany("picked", 5, (n) => ({ message: `job ${n}`, partition: 0 }));
	/** @type {string[]} */
	const leases = [];
	const take = { topic: "picked", group: "pickers", max: 5, lease_ms: 36e5 };
	while (leases.length < 5) for (const { lease } of (await api("POST /take", take)).records) leases.push(lease);
	await api("POST /reject", { group: "pickers", leases: leases.slice(1) });
	await page.goto("/ui/#/groups/pickers/failed");
	await field(page, "Select 0:2").check();
	await audit(page);
	await press(page, "Discard selected");
	await sees(page, "gives up 1 message (0:2)");
	assert.match(await command(page, "hark"), /^hark group discard pickers 0:2/);
	await press(page, "Discard messages");
	await seesColumn(page, "Messages", "Message", ["job 1", "job 3", "job 4"]);
	await field(page, "Select all on this page").check();
	await field(page, "Select 0:1").uncheck();
	await press(page, "Redrive selected");
	await press(page, "Redrive messages");
	await seesColumn(page, "Messages", "Message", ["job 1"]);

	await follow(page, "Open messages");
	await seesColumn(page, "Messages", "State", ["leased", "failed", "ready", "ready"]);
	await field(page, "Select all on this page").check();
	await sees(page, "3 selected");
	assert(await page.getByRole("button", { name: "Redrive selected" }).isDisabled());
	await press(page, "Purge");
	await sees(page, "gives up its backlog, now 2 messages");
	await fill(page, { "Type the name to confirm": "pickers" });
	await press(page, "Purge queue");
	await seesColumn(page, "Messages", "State", ["leased", "failed"]);
});

scenario("the list of topics shows their retention and their groups", async (page) => {
	await api("POST /admin/topics", { name: "kept", config: { retention_ms: 3_600_000 } });
	await api("POST /admin/groups", { name: "keeper", kind: "queue", topic: "kept" });
	await page.goto("/ui/#/topics?q=kept");
	await seesColumn(page, "Topics", "Retention", ["1h"]);
	await seesColumn(page, "Topics", "Groups", ["1"]);
});
