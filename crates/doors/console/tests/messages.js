// Publishing, browsing and following messages on a single node.

import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { audit, column, command, field, fill, follow, press, scenario, sees, seesColumn } from "./support/browser.js";
import { MARKUP, api, eventually, publishMany, shell, stored } from "./support/nodes.js";

/** @param {number} from @param {number} to */
const range = (from, to) => Array.from({ length: Math.abs(to - from) + 1 }, (_, n) => `${from + (to < from ? -n : n)}`);
/** @param {string} name */
const createTopic = (name, partitions = 1) => api("POST /admin/topics", { name, partitions });
/** @param {Api.Message | undefined} record */
const content = (record) => ({ ...record, offset: 0, timestamp: 0, version: "" });

scenario("a browser at / publishes a first message and sees messages arrive", async (page) => {
	await page.goto("/");
	assert.equal(new URL(page.url()).pathname, "/ui/");
	await sees(page, "Nothing has arrived yet");
	await audit(page);
	await press(page, "Publish");
	await sees(page, "On 1 disk.");
	await seesColumn(page, "Messages", "Message", ["Hello, Hark!"]);

	await fill(page, { Message: "from a terminal" });
	await shell(await command(page, "curl"));
	await seesColumn(page, "Messages", "Message", ["from a terminal", "Hello, Hark!"]);
	await audit(page);
});

scenario("paging shows every message once while more arrive", async (page) => {
	await createTopic("paged", 3);
	await publishMany("paged", 101, (n) => ({ message: `${n}`, partition: n % 3, timestamp: 1e12 + n }));
	await page.goto("/ui/#/topics/paged");
	await seesColumn(page, "Messages", "Message", range(100, 51));
	await audit(page);
	await press(page, "Older");
	await api("POST /publish", { topic: "paged", message: "new" });
	await seesColumn(page, "Messages", "Message", range(50, 1));
	await press(page, "Older");
	await page.reload();
	await seesColumn(page, "Messages", "Message", ["0"]);
	await follow(page, "Back to live");
	await seesColumn(page, "Messages", "Message", ["new", ...range(100, 52)]);
});

scenario("following shows whole bursts, pauses, and keeps few rows of a flood", async (page) => {
	await createTopic("live");
	await page.goto("/ui/#/topics/live");
	await sees(page, "No messages yet");
	await publishMany("live", 4, (n) => ({ message: `${n}` }));
	await seesColumn(page, "Messages", "Message", range(3, 0));

	await press(page, "Pause");
	await publishMany("live", 3, (n) => ({ message: `${n + 4}` }));
	await sees(page, /^7 messages · \d+ B/);
	assert.deepEqual(await column(page, "Messages", "Message"), range(3, 0));
	await press(page, "Resume");
	await seesColumn(page, "Messages", "Message", range(6, 0));

	const refreshed = page.waitForResponse((it) => it.url().endsWith("/browse") && !it.request().postDataJSON().since);
	await publishMany("live", 20_000, (n) => ({ message: `${n + 7}`, timestamp: 2e12 }));
	await sees(page, /^20006$/);
	await sees(page, "arrived too fast to show");
	await (await refreshed).finished();
	await eventually(async () => {
		const shown = await column(page, "Messages", "Message");
		assert(shown.length <= 200);
		assert.deepEqual(shown, range(20_006, 20_007 - shown.length));
	});
	const oldest = Number((await column(page, "Messages", "Message")).at(-1));
	await press(page, "Older");
	await seesColumn(page, "Messages", "Message", range(oldest - 1, oldest - 50));
});

scenario("a compacted topic is a table of its keys, which follows changes", async (page) => {
	await api("POST /admin/topics", { name: "prices", partitions: 3, config: { cleanup: "compact" } });
	/** @param {string | null} key @param {string | null} message */
	const set = (key, message) => api("POST /publish", { topic: "prices", key, message });
	await publishMany("prices", 2500, (n) => ({ key: ["tea", "rice", "teapot"][n % 3], message: `${n}` }));
	await set(null, "without a key");
	await set(MARKUP, "markup");

	await page.goto("/ui/#/topics/prices");
	await follow(page, "Keys");
	await seesColumn(page, "Keys", "Key", [MARKUP, "rice", "tea", "teapot"]);
	await audit(page);
	await set(MARKUP, null);
	await set("rice", "new");
	await seesColumn(page, "Keys", "Value", ["new", "2499", "2498"]);

	await fill(page, { "Key prefix": "tea" });
	await seesColumn(page, "Keys", "Key", ["tea", "teapot"]);
	await follow(page, "teapot");
	await sees(page, "Edit and republish");
});

scenario("search finds keys, headers and bodies, and has an address", async (page) => {
	await createTopic("found");
	await api("POST /publish", { topic: "found", message: "a", key: "Needle (1)" });
	await api("POST /publish", { topic: "found", message: "b", headers: { trace: "needle (1)" } });
	await api("POST /publish", { topic: "found", message: "c NEEDLE (1) 東京" });
	await publishMany("found", 500, () => ({ message: "hay" }));
	await page.goto("/ui/#/topics/found");
	const entries = await page.evaluate(() => history.length);
	await field(page, "Search messages").pressSequentially("needle (1)");
	await seesColumn(page, "Messages", "Message", ["c NEEDLE (1) 東京", "b", "a"]);
	assert.equal(await page.evaluate(() => history.length), entries);
	await fill(page, { "Search in": "In headers" });
	await page.reload();
	await seesColumn(page, "Messages", "Message", ["b"]);
	await fill(page, { "Search messages": "東京" });
	await sees(page, "No message matches");
	await fill(page, { "Search in": "Everywhere" });
	await seesColumn(page, "Messages", "Offset", ["2"]);
	await press(page, "Commands");
	assert.match(await shell(await page.getByRole("group", { name: "hark command" }).first().innerText()), /c NEEDLE/);
});

scenario("a search can ask for an exact key, or the value of a JSON field", async (page) => {
	await createTopic("exact");
	await publishMany("exact", 12, (n) => ({ key: `${n}`, message: `{"user":{"id":${11 - n}}}` }));
	await page.goto("/ui/#/topics/exact?search=1");
	await fill(page, { "Search in": "Exact key" });
	await seesColumn(page, "Messages", "Key", ["1"]);
	await fill(page, { "Search in": "JSON field" });
	await fill(page, { "Field, such as user.id": "user.id" });
	await seesColumn(page, "Messages", "Key", ["10"]);
	await fill(page, { "Field, such as user.id": "user.name" });
	await sees(page, "No message matches");
	await fill(page, { "Field, such as user.id": ".user.id" });
	await seesColumn(page, "Messages", "Key", ["10"]);
	await audit(page);
});

scenario("a jump lands on the displayed time, or on an offset", async (page) => {
	await createTopic("timed");
	await publishMany("timed", 10, (n) => ({ message: `${n}`, timestamp: Date.UTC(2026, 0, 31, 9, n) }));
	await page.goto("/ui/#/topics/timed");
	await sees(page, "2026-01-31 14:37:00.000");
	await press(page, "Jump to…");
	await fill(page, { Position: "soon" });
	await press(page, "Jump");
	await sees(page.getByRole("alert"), "Enter an offset");
	await audit(page);
	await fill(page, { Position: "2026-01-31 14:37:00.000" });
	await press(page, "Jump");
	await seesColumn(page, "Messages", "Message", range(7, 9));
	await press(page, "Jump to…");
	await fill(page, { Position: "4" });
	await press(page, "Jump");
	await seesColumn(page, "Messages", "Message", range(4, 9));
	await press(page, "Jump to…");
	await fill(page, { Position: `${Date.UTC(2026, 0, 31, 9, 8) / 1000}` });
	await press(page, "Jump");
	await seesColumn(page, "Messages", "Message", range(8, 9));
});

scenario("JSON is indented but not altered, and binary data shows as hex", async (page) => {
	await createTopic("formats");
	const large = Buffer.alloc(900_000, "\xff\x00z", "latin1");
	for (const record of [
		{ message: '{"id":9007199254740993,"price":2.0,"id":"\\u6771","tags":[]}', key: "\0\0\0*" },
		{ message: "Yf/+Yg==", message_encoding: "base64" },
		{ message: "" },
		{ message: null, key: "k" },
		{ message: large.toString("base64"), message_encoding: "base64" },
	]) {
		await api("POST /publish", { topic: "formats", ...record });
	}
	await page.goto("/ui/#/topics/formats?record=0:0");
	const body = field(page, "Message body");
	assert.equal(
		await body.innerText(),
		'{\n  "id": 9007199254740993,\n  "price": 2.0,\n  "id": "\\u6771",\n  "tags": []\n}',
	);
	await sees(page.getByRole("dialog"), "hex 00 00 00 2a");
	await press(page, "Show key as text");
	await sees(page.getByRole("dialog"), "\\u0000\\u0000\\u0000*");
	await seesColumn(page, "Messages", "Key", ["", "k", "", "", "hex 00 00 00 2a"]);
	await audit(page);
	await page.keyboard.press("Escape");
	await eventually(async () =>
		assert.deepEqual((await column(page, "Messages", "Message")).slice(1, 4), ["null", "empty", "hex 61 ff fe 62"]),
	);
	await page.getByRole("row", { name: "61 ff fe 62" }).click();
	assert.match(await body.innerText(), /^000000 {2}61 ff fe 62 +a\.\.b$/);

	await page.goto("/ui/#/topics/formats?record=0:4");
	await sees(page, "The message continues.");
	const [download] = await Promise.all([page.waitForEvent("download"), press(page, "Download")]);
	assert(large.equals(await readFile(await download.path())));
	await page.goto("/ui/#/topics/formats?record=0:99");
	await sees(page, "The message is not here");
});

scenario("republishing keeps every byte that was not edited", async (page) => {
	await createTopic("copies");
	const originals = [
		{
			message: "a\r\nb\r\n",
			key: "",
			headers: { a: ["1", "3"], b: { base64: "/w==" }, c: null, ["__proto__"]: "x\ny" },
		},
		{ message: "a\r\nb\nc\r", key: "/wA=", key_encoding: "base64" },
		{ message: '\ufeff{ "n": 2.0 }', key: "line\nbreak" },
		{ message: null, key: "gone", headers: { "": "" } },
		{ message: "x".repeat(300_000) },
	];
	for (const record of originals) await api("POST /publish", { topic: "copies", ...record });
	for (const offset of originals.keys()) {
		await page.goto(`/ui/#/topics/copies?record=0:${offset}`);
		await press(page, "Edit and republish");
		await press(page, "Publish");
		await sees(page, `Partition 0, offset ${originals.length + offset}.`);
	}
	const records = (await stored("copies")).map(content);
	assert.deepEqual(records.slice(originals.length), records.slice(0, originals.length));

	await page.goto("/ui/#/topics/copies/publish?copy=0:0");
	await sees(page, "Copy of partition 0, offset 0");
	await fill(page, { Message: "a\nB\n" });
	await press(page, "Publish");
	await sees(page, "offset 10.");
	assert.deepEqual(content((await stored("copies")).at(-1)), { ...records[0], message: "a\r\nB\r\n" });
	await audit(page);
});

scenario("a message id makes a duplicate, and a delayed message waits until it is cancelled", async (page) => {
	await createTopic("later");
	await page.goto("/ui/#/topics/later/publish");
	await fill(page, { Message: "once", "Message id": "a" });
	await press(page, "Publish");
	await sees(page, "On 1 disk.");
	await press(page, "Publish");
	await sees(page, "A duplicate, not stored again.");

	const id = `../${MARKUP}`;
	await fill(page, {
		Message: MARKUP,
		"Message id": id,
		Deliver: "At a time",
		Time: `${new Date().getFullYear() + 2}-01-31 14:30`,
	});
	await press(page, "Publish");
	await sees(page, "-01-31 14:30:00 Asia/");
	assert.match(await shell(await command(page, "curl")), /"duplicate":true/);
	await fill(page, { Message: "soon", "Message id": "b", Deliver: "After a delay", Delay: "2h" });
	await shell(await command(page, "hark"));
	await follow(page, "Scheduled messages");
	await seesColumn(page, "Scheduled messages", "Message", ["soon", MARKUP]);
	await audit(page);
	await press(page, `Cancel: ${id}`);
	await press(page, "Cancel message");
	await seesColumn(page, "Scheduled messages", "Id", ["b"]);

	await page.goto("/ui/#/topics/later/publish?copy=0:0");
	await sees(page, "Copy of partition 0");
	await press(page, "Publish");
	await sees(page, "Partition 0, offset 1.");
});

scenario("the live view follows patterns, resumes without loss, and skips a flood", async (page) => {
	for (const topic of ["orders.eu", "audit"]) await createTopic(topic);
	await page.goto("/ui/#/live?topics=orders.*, audit");
	await press(page, "Follow");
	await sees(page, "No messages yet");
	await api("POST /publish", { topic: "other", message: "unrelated" });
	await api("POST /publish", { topic: "audit", message: MARKUP });
	await seesColumn(page, "Messages", "Message", [MARKUP]);
	await audit(page);
	await page.getByRole("row", { name: "audit" }).getByRole("link").press("Enter");
	assert.equal(await field(page, "Message body").innerText(), MARKUP);
	await api("POST /publish", { topic: "orders.us", message: "while the stream is closed" });
	await page.keyboard.press("Escape");
	await seesColumn(page, "Messages", "Topic", ["orders.us", "audit"]);

	// With a stopped clock, the flood arrives within one second on any machine.
	await page.evaluate(() => void Object.assign(performance, { now: () => 0 }));
	await publishMany("orders.eu", 5, () => ({ message: "x".repeat(900_000) }));
	await sees(page, "Some messages were skipped.");
	await eventually(async () => {
		await api("POST /publish", { topic: "audit", message: "afterwards" });
		assert((await column(page, "Messages", "Message")).includes("afterwards"));
	});
});

scenario("markup stays text in the page and in both commands", async (page) => {
	await createTopic("markup");
	const message = `${MARKUP} $(exit 1) \`x\` \\ Привет 🎉\n\u202eend`;
	await page.goto("/ui/#/topics/markup/publish");
	await press(page, "Add header");
	await fill(page, { Message: message, Key: `-${MARKUP}`, "Header 1": "<i>'", "Value 1": MARKUP });
	await press(page, "Publish");
	await sees(page, "On 1 disk.");
	await shell(await command(page, "curl"));
	await shell(await command(page, "hark"));
	const records = await stored("markup");
	assert.deepEqual(
		records.map((it) => [it.message, it.key, it.headers]),
		Array(3).fill([message, `-${MARKUP}`, { "<i>'": MARKUP }]),
	);

	await page.goto(`/ui/#/topics/markup?record=0:0&search=${encodeURIComponent(MARKUP)}`);
	assert.equal(await field(page, "Message body").innerText(), message.replace("\u202e", "\\u202e"));
	await seesColumn(page, "Messages", "Key", Array(3).fill(`-${MARKUP}`));
	assert.equal(await page.locator("main :is(img, b, i)").count(), 0);
});

scenario("emptying a topic deletes its messages in either mode, also those of a removed partition", async (page) => {
	await createTopic("emptied", 3);
	await publishMany("emptied", 9, (n) => ({ message: `${n}`, partition: n % 3 }));
	await api("PATCH /admin/topics/emptied", { partitions: 2 });
	await api("POST /publish", { topic: "emptied", message: "last", partition: 0 });
	await api("POST /admin/topics", { name: "rumours", mode: "gossip" });
	await publishMany("rumours", 10, (n) => ({ message: `${n}` }));
	for (const topic of ["emptied", "rumours"]) {
		await page.goto(`/ui/#/topics/${topic}/settings`);
		await sees(page.getByRole("heading", { level: 1 }), topic);
		await press(page, "Empty topic");
		await sees(page, "This deletes 10 messages");
		await fill(page, { "Type the name to confirm": topic });
		await press(page, "Delete messages");
		await sees(page, `Deleted the messages of ${topic}`);
		assert.deepEqual(await stored(topic), []);
	}
});

scenario(
	"a change of settings that deletes messages is saved only after its warning",
	async (page) => {
		const config = async () => (await api("GET /admin/topics/kept")).config;
		await api("POST /publish", { topic: "kept", key: "k", message: "stored" });
		await page.goto("/ui/#/topics/kept/settings");
		// Holds the previews back until Save has been pressed.
		let release = () => {};
		const pressed = new Promise((resolve) => (release = () => resolve(null)));
		await page.route("**/preview", (route) => pressed.then(() => route.continue()));
		await fill(page, { Retention: "1h" });
		await press(page, "Save");
		release();
		await sees(page.getByRole("alert"), "Nothing was saved");
		await sees(page, "older than the new retention time will be deleted");
		assert.deepEqual(await config(), {});
		await press(page, "Save");
		await sees(page, "Saved the settings");
		assert.deepEqual(await config(), { retention_ms: 36e5 });

		await fill(page, { Cleanup: "Retention and compaction" });
		await sees(page, "a newer one with the same key");
		await fill(page, { Cleanup: "Retention only", Retention: "2h" });
		await page.getByText("Saving deletes messages").waitFor({ state: "detached" });
		await page.route("**/preview", (route) => route.fulfill({ status: 404 }));
		await fill(page, { Retention: "3h" });
		await sees(page, "The node could not check this change.");
	},
	{ provoked: /404 .*preview$/ },
);

scenario("failed messages are narrowed by reason and text, and lists begin on a phone's first screen", async (page) => {
	await publishMany("mails", 3, (n) => ({ message: `mail ${n}` }));
	for (const error of ["KeyError", "OSError", "OSError"]) {
		const { records } = await api("POST /take", { topic: "mails", group: "mailers" });
		const reason = `Traceback (most recent call last):\n  File "a.py", line 1\n${error}`;
		await api("POST /reject", { group: "mailers", leases: [records[0].lease], reason });
	}
	await page.goto("/ui/#/groups/mailers/failed");
	await seesColumn(page, "Messages", "Reason", ["… KeyError", "… OSError", "… OSError"]);
	await fill(page, { Reason: "2 × … OSError" });
	await seesColumn(page, "Messages", "Message", ["mail 1", "mail 2"]);
	await fill(page, { "Search this page": "MAIL 2" });
	await seesColumn(page, "Messages", "Message", ["mail 2"]);
	await api("PATCH /admin/groups/mailers", { failed_topic: "mails-failed" });
	await page.getByRole("columnheader", { name: "Failed at" }).waitFor();
	await audit(page);

	await page.setViewportSize({ width: 375, height: 667 });
	const firstRowTop = async () => (await page.locator(".messages tbody tr").first().boundingBox())?.y ?? NaN;
	assert((await firstRowTop()) < 480);
	await page.goto("/ui/#/topics/mails");
	await seesColumn(page, "Messages", "Offset", ["2", "1", "0"]);
	assert((await firstRowTop()) < 480);
	await press(page, "Filters");
	await fill(page, { Order: "Oldest first" });
	await seesColumn(page, "Messages", "Offset", ["0", "1", "2"]);
});
