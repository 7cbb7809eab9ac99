// Three nodes whose links are cut. Their addresses are not local, so the browser does not count the page as secure.

import assert from "node:assert/strict";
import { audit, column, command, field, fill, follow, press, scenario, sees, seesColumn } from "./support/browser.js";
import { api, createEverywhere, eventually, fault, publishMany } from "./support/nodes.js";

scenario("a gossip topic falls behind in a partition, and converges afterwards", async (page) => {
	await createEverywhere({ name: "sensors", mode: "gossip" });
	await eventually(() => api("POST /publish?acks=all", { topic: "sensors", message: "before" }));
	await page.goto("/ui/#/topics/sensors/replicas");
	await sees(page, "Converged.");

	await fault("cut 0 2");
	await fault("cut 1 2");
	await sees(page, "This node cannot reach oslo.");
	await publishMany("sensors", 7, (n) => ({ message: `far ${n}` }), 2);
	for (const behind of [20, 40]) {
		await publishMany("sensors", 20, (n) => ({ message: `near ${n}` }));
		await seesColumn(page, "Progress", "oslo", [`${behind} behind`]);
	}
	await seesColumn(page, "Progress", "lisbon", ["complete"]);
	await sees(page, "under-replicated");
	await audit(page);

	await fault("heal 0 2");
	await fault("heal 1 2");
	await sees(page, "Converged.");
	await eventually(async () => assert.deepEqual((await column(page, "Progress", "Messages")).sort(), ["41", "7"]));
	await seesColumn(page, "Progress", "oslo", ["complete", "complete"]);
	await follow(page, "Messages");
	await sees(page, "far 6");
});

scenario("a cut link between two nodes is shown as relayed", async (page) => {
	await fault("cut 0 1");
	await page.goto("/ui/#/cluster");
	await sees(page.getByRole("table", { name: "Links" }), "relayed");
	await follow(page, "Overview");
	await sees(page, "a broken link");
	await fault("heal 0 1");
});

scenario("copying works on plain HTTP", async (page) => {
	await page.goto("/ui/#/topics/sensors/publish");
	assert.equal(await page.evaluate(() => isSecureContext), false);
	const shown = await command(page, "curl");
	await press(page, "Copy curl command");
	await sees(page, "Copied");
	await field(page, "Message").press("Control+V");
	assert.equal(await field(page, "Message").inputValue(), shown);
});

scenario(
	"a password goes over plain HTTP only with consent",
	async (page) => {
		await eventually(() => api("POST /admin/users", { name: "root", password: "a long password", admin: true }));
		let sent = 0;
		page.on("request", (request) => (sent += Number("authorization" in request.headers())));
		await page.goto("/ui/");
		await fill(page, { User: "root", Password: "a long password" });
		await press(page, "Log in");
		await sees(page, "Use HTTPS, or confirm that you trust this network.");
		assert.equal(sent, 0);
		await field(page, "I trust this network").check();
		await press(page, "Log in");
		await sees(page, "Log out");
	},
	{ provoked: /status of 401/ },
);
