// Three nodes: the hypercube, receipts, the mode switch, and nodes that die.

import assert from "node:assert/strict";
import { get } from "node:http";
import { audit, column, command, field, fill, follow, press, scenario, sees, seesColumn } from "./support/browser.js";
import { MARKUP, NODES, api, createEverywhere, eventually, fault, login, publishMany, shell } from "./support/nodes.js";

const OUTAGES = { provoked: /ERR_CONNECTION|ERR_EMPTY_RESPONSE|ERR_SOCKET|status of (401|50\d)/ };

/** Waits until exactly these nodes have this note. @param {import("playwright-core").Page} page @param {string} note @param {string[]} names */
const seesMarked = (page, note, names) =>
	eventually(async () => {
		const marked = field(page, "Hypercube").getByRole("link").filter({ hasText: note });
		assert.deepEqual(await marked.locator(".name").allInnerTexts(), names);
	});

scenario("the hypercube shows names, voters, and where a topic lives", async (page) => {
	await createEverywhere({ name: "single", partitions: 1, replication_factor: 1 });
	const { partitions, node_names: names } = await api("GET /admin/topics/single");
	await page.goto("/ui/#/cluster");
	await sees(page, "3 nodes · 3 voters · majority reachable");
	await seesColumn(page, "Links", "Link to", ["lisbon", "oslo"]);
	await eventually(async () => assert.equal(await page.locator(".cube line.up").count(), 3));
	assert.equal(await page.locator(".cube li.free").count(), 1);
	await fill(page, { "Show where a topic lives": "single" });
	await seesMarked(page, "leads 1 of 1", [names[partitions[0].leader]]);
	await audit(page);

	await page.goto("/ui/#/cluster?node=2");
	await press(page, "Drain");
	await shell(await command(page, "hark"));
	await press(page, "Close");
	await seesMarked(page, "draining", ["oslo"]);
	await press(page, "Activate");
	await press(page, "Activate node");
	await seesMarked(page, "draining", []);
	await api("DELETE /admin/topics/single");
});

scenario("the cluster page lists confined edge nodes", async (page) => {
	await api("POST /admin/nodes/7/confine", { topics: ["prices", "shop7.*"], users: [] });
	await page.goto("/ui/#/cluster");
	await seesColumn(page, "Confinements", "Topics", ["prices, shop7.*"]);
	await seesColumn(page, "Confinements", "Users", ["none"]);
	await api("POST /admin/nodes/7/unconfine");
});

scenario("a receipt lights up the disks that hold the message", async (page) => {
	await createEverywhere({ name: "receipts", partitions: 1 });
	await page.goto("/ui/#/topics/receipts/publish");
	await fill(page, { Message: "stored" });
	// On a busy machine, a replica may be out of sync for a moment.
	await eventually(async () => {
		await press(page, "Publish");
		assert.match(await page.getByRole("main").getByRole("status").innerText(), /^On 3 disks/);
	});
	await seesMarked(page, "on disk", ["berlin", "lisbon", "oslo"]);
	await audit(page);
});

scenario("a mode switch waits for a group, and following continues across it", async (page) => {
	await createEverywhere({ name: "orders", partitions: 1 });
	await api("POST /publish", { topic: "orders", message: "first" });
	const member = { group: "billing", consumer: "one" };
	const { cursor } = await api("POST /poll", { ...member, topic: "orders", from: "earliest" });
	await api("POST /commit", { ...member, cursor });
	await publishMany("orders", 2, (n) => ({ message: `unread ${n}` }));
	const follower = await page.context().newPage();
	await follower.goto("/ui/#/topics/orders");
	await sees(follower, "unread 1");

	await page.goto("/ui/#/topics/orders/mode");
	await press(page, "Switch to gossip");
	await press(page, "Switch now");
	await sees(page, "3 of 3 nodes switched");
	await sees(page, "billing (2 to go)");
	await audit(page);
	await api("POST /commit", {
		...member,
		cursor: (await api("POST /poll", { ...member, topic: "orders", cursor })).cursor,
	});
	await api("POST /unsubscribe", member);
	await sees(page.getByRole("status"), /^complete$/);

	await follow(page, "Publish");
	await fill(page, { Message: "gossiped" });
	await press(page, "Publish");
	await seesMarked(page, "on disk", ["berlin"]);
	await seesColumn(follower, "Messages", "Message", ["gossiped", "unread 1", "unread 0", "first"]);
	await follow(page, "Settings");
	await press(page, "Empty topic");
	await fill(page, { "Type the name to confirm": "orders" });
	await press(page, "Delete messages");
	await sees(page, "0 messages");
	await api("DELETE /admin/groups/billing");
});

scenario("a node asks before it copies a gossip topic", async (page) => {
	// Each topic lives on one node, and some live elsewhere.
	let topic = "";
	for (let n = 0; !topic; n++) {
		await createEverywhere({ name: `edge.${n}`, mode: "gossip", replication_factor: 1 });
		const { nodes } = /** @type {Api.Progress} */ (await api(`GET /admin/topics/edge.${n}/progress`));
		if (!nodes.some(({ node, role }) => node === 0 && role === "assigned")) topic = `edge.${n}`;
	}
	await eventually(() => api("POST /publish?acks=all", { topic, message: "far away" }, 1));
	await page.goto(`/ui/#/topics/${topic}`);
	await press(page, "Copy the messages here");
	await seesColumn(page, "Messages", "Message", ["far away"]);
});

scenario("charts open with what happened before, and the topics are sorted by their rate", async (page) => {
	await createEverywhere({ name: "traffic", partitions: 1 });
	await eventually(() => api("POST /admin/groups", { name: "workers", kind: "queue", topic: "traffic" }));
	await page.goto("/ui/#/topics?by=rate");
	await eventually(async () => {
		await publishMany("traffic", 10, (n) => ({ message: `${n}` }), 1);
		assert.equal((await column(page, "Topics", "Name"))[0], "traffic");
		assert.match((await column(page, "Topics", "Published"))[0] ?? "", /[1-9]/);
	});
	await follow(page, "traffic");
	await follow(page, "Rates");
	await eventually(async () => {
		await publishMany("traffic", 10, (n) => ({ message: `${n}` }), 1);
		assert.match(await page.locator(".legend").first().innerText(), /Published\s+[\d.]*[1-9]/);
	});
	await audit(page);
	await eventually(async () => assert((await api("GET /admin/history?group=workers")).samples.at(-1).lag > 0));

	// Moves the node's last sample ten minutes back, where only the history can have supplied it.
	await page.route("**/admin/history*", async (route) => {
		const last = (await api(`GET /admin/history${new URL(route.request().url()).search}`)).samples.at(-1);
		const rates = { ...last.rates, records_published: 77 };
		const samples = [0, 1].map((n) => ({
			...last,
			time: last.time - 6e5 + n * 3e5,
			rates,
			lag: 88,
			acked: 900 * n,
			failed: 600 * n,
		}));
		await route.fulfill({ json: { samples } });
	});
	/** @param {string} title @param {number} share The pointer's distance from the left. @param {RegExp} legend */
	const seesPast = (title, share, legend) =>
		eventually(async () => {
			const chart = page.locator("section", { has: page.getByRole("heading", { name: title, exact: true }) });
			const width = (await chart.locator(".u-over").boundingBox())?.width ?? 0;
			await chart.locator(".u-over").hover({ position: { x: share * width, y: 20 } });
			assert.match(await chart.locator(".legend").innerText(), legend);
		});
	await follow(page, "Overview");
	await seesPast("Messages per second", 0.1, /Published\s+77/);
	await page.goto("/ui/#/groups/workers");
	await seesPast("Backlog", 0.1, /Messages\s+88/);
	await seesPast("Messages per second", 0.5, /Acknowledged\s+3\s+Failed\s+2/);
	await api("DELETE /admin/groups/workers");
});

scenario("the connections of all nodes are listed, filtered and sorted", async (page) => {
	const streams = [1, 2].map((node) =>
		get(`${NODES[node]}/topics/traffic/stream`, { headers: { "user-agent": `probe ${MARKUP}` } }).on("error", () => {}),
	);
	try {
		await page.goto("/ui/#/cluster");
		await fill(page, { "Filter connections": "PROBE" });
		await seesColumn(page, "Connections", "Program", Array(2).fill(`probe ${MARKUP}`));
		await press(page, "Node");
		await seesColumn(page, "Connections", "Node", ["lisbon", "oslo"]);
		await press(page, "Node");
		await seesColumn(page, "Connections", "Node", ["oslo", "lisbon"]);
		await audit(page);
	} finally {
		for (const stream of streams) stream.destroy();
	}
});

scenario(
	"the views work without history, rates and connections",
	async (page) => {
		await page.route(/admin\/(history|rates|connections)/, (route) => route.fulfill({ status: 404 }));
		await page.goto("/ui/");
		await sees(page.locator(".legend").first(), /\d/);
		await page.goto("/ui/#/topics?q=traffic");
		await seesColumn(page, "Topics", "Published", ["–"]);
		await page.goto("/ui/#/topics/traffic/rates");
		await sees(page, "No rates");
		await follow(page, "Cluster");
		await sees(page, "majority reachable");
		await page.getByRole("heading", { name: "Connections" }).waitFor({ state: "detached" });
		assert.equal(await page.getByRole("alert").count(), 0);
	},
	{ provoked: /404 .*admin\/(history|rates|connections)/ },
);

scenario(
	"a topic deletes what is consumed, and refuses compaction",
	async (page) => {
		await page.goto("/ui/#/topics");
		await press(page, "New topic");
		await fill(page, {
			Name: "work",
			Partitions: "1",
			"Retained size": "1MiB",
			"Retention policy": "Delete when consumed",
		});
		await sees(page, "A full one refuses publishes.");
		await shell((await command(page, "hark")).replace("work", "twin"));
		await press(page, "Create topic");
		await follow(page, "Settings");
		for (const name of ["work", "twin"]) {
			const { config } = await api(`GET /admin/topics/${name}`);
			assert.deepEqual(config, { retention_bytes: 2 ** 20, retention_policy: "consumed" });
		}
		await fill(page, { Cleanup: "Retention and compaction" });
		await press(page, "Save");
		await sees(page.getByRole("alert"), "cannot be compacted");
		await fill(page, { Cleanup: "Retention only", "Retention policy": "Delete at the limits" });
		await press(page, "Save");
		await sees(page, "Saved the settings");
		assert.deepEqual((await api("GET /admin/topics/work")).config, { retention_bytes: 2 ** 20 });
	},
	{ provoked: /status of 400/ },
);

scenario(
	"a killed node is reported, and the page recovers when its own node returns",
	async (page) => {
		await createEverywhere({ name: "payments", partitions: 3 });
		await page.goto("/ui/");
		await fault("kill 2");
		await sees(page, "Node oslo is unreachable.");
		await sees(page, /partitions are under-replicated/);
		await sees(page.locator(".caption"), "oslo (unreachable)");
		await seesMarked(page, "unreachable", ["oslo"]);
		await audit(page);
		await page.goto("/ui/#/topics/payments/replicas");
		await sees(page.getByRole("table", { name: "Progress" }).getByRole("columnheader").nth(2), "oslo");
		await follow(page, "Overview");
		await sees(page, "Node oslo is unreachable.");
		await fault("start 2");
		await seesMarked(page, "unreachable", []);

		await page.goto("/ui/#/topics/payments");
		await sees(page, "No messages yet");
		await fault("kill 0");
		await sees(page.getByRole("alert"), "The node does not respond.");
		const others = await page.getByRole("alert").getByRole("link").allInnerTexts();
		assert.deepEqual(
			others.sort(),
			NODES.slice(1)
				.map((url) => new URL(url).host)
				.sort(),
		);
		await audit(page);
		await eventually(() => api("POST /publish", { topic: "payments", message: "meanwhile", partition: 0 }, 1));
		await fault("start 0");
		await sees(page, /^meanwhile$/);
		await page.getByRole("alert").waitFor({ state: "detached" });
	},
	{ ...OUTAGES, baseURL: NODES[0]?.replace("127.0.0.1", "localhost") },
);

scenario(
	"a password works without a majority, and is not stored",
	async (page) => {
		await eventually(() => api("POST /admin/users", { name: "root", password: "a long password", admin: true }));
		login.value = "root:a long password";
		await createEverywhere({ name: "spread", partitions: 3, replication_factor: 1 });
		await fault("kill 1");
		await fault("kill 2");
		await page.goto("/ui/");
		await fill(page, { User: "root", Password: "a long password" });
		await press(page, "Log in");
		await sees(page, "This node reaches no majority of the voters.");
		await sees(page, "Partitions with a live leader may refuse writes");
		assert.equal(await page.evaluate(() => sessionStorage.length + localStorage.length), 0);
		await page.goto("/ui/#/topics/spread/settings");
		await sees(page, /^≥ 0 messages · ≥ /);
	},
	OUTAGES,
);
