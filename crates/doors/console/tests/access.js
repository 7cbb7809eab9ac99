// Logins, users, tokens and rules on a single node.

import assert from "node:assert/strict";
import { audit, column, command, field, fill, follow, press, scenario, sees, seesColumn } from "./support/browser.js";
import { MARKUP, NODES, api, eventually, login, shell } from "./support/nodes.js";

const PASSWORD = `pässword: ${MARKUP}`;
const REFUSED = { provoked: /status of 401/ };

/** @typedef {import("playwright-core").Page} Page */

/** @param {Page} page @param {string} user */
async function logIn(page, user, password = PASSWORD) {
	const form = page.getByRole("dialog", { name: "Log in" });
	await fill(form, { User: user, Password: password });
	await press(form, "Log in");
}

/** @param {string} user @returns {Promise<string[]>} */
async function tokensOf(user) {
	const { users } = /** @type {Api.Users} */ (await api("GET /admin/users"));
	return users.find(({ name }) => name === user)?.tokens.map(({ name }) => name) ?? [];
}

scenario(
	"the first user closes the cluster, and no secret lasts",
	async (page) => {
		await page.goto("/ui/");
		await follow(page, "Open to everyone");
		await press(page, "New user");
		await fill(page, { Name: "root", "New password": PASSWORD, "Repeat the password": PASSWORD });
		assert(!(await page.getByRole("dialog").innerText()).includes("pässword"));
		await audit(page);
		await press(page, "Add user");
		await seesColumn(page, "Users", "Name", ["root (you)"]);
		login.value = `root:${PASSWORD}`;

		await eventually(async () => assert.match(await page.evaluate(() => JSON.stringify(sessionStorage)), /Bearer/));
		assert.doesNotMatch(await page.evaluate(() => JSON.stringify(sessionStorage)), /Basic|pässword/);
		assert.deepEqual(await page.context().storageState({ indexedDB: true }), { cookies: [], origins: [] });
		await page.reload();
		await sees(page, "Log out");
		const tab = await page.context().newPage();
		await tab.goto("/ui/#/access");
		await seesColumn(tab, "Users", "Name", ["root (you)"]);
		assert.equal((await tokensOf("root")).length, 1);
		await Promise.all([page.waitForEvent("load"), tab.waitForEvent("load"), press(tab, "Log out")]);
		await tab.getByRole("dialog", { name: "Log in" }).waitFor();
		assert.equal(await page.evaluate(() => sessionStorage.length), 0);
		await tab.close();
		await logIn(page, "root", "wrong");
		await page.getByRole("alert").waitFor();
		await audit(page);
		await eventually(async () => assert.deepEqual(await tokensOf("root"), []));
	},
	REFUSED,
);

scenario(
	"an administrator manages users, tokens and rules",
	async (page) => {
		await page.goto("/ui/#/access");
		await logIn(page, "root");
		await press(page, "New user");
		await fill(page, { Name: "reader", "New password": "first password", "Repeat the password": "first password" });
		await press(page, "Add user");
		await press(page, "Set password: reader");
		await fill(page, { "New password": PASSWORD, "Repeat the password": PASSWORD });
		await press(page, "Set password");
		await sees(page, "Changed the password");
		await audit(page);

		await follow(page, "Rules");
		for (const [operation, resource, name] of [
			["read", "topic", "public.*"],
			["describe", "topic", "listed"],
			["read", "group", MARKUP],
		]) {
			await press(page, "New rule");
			await fill(page, { Who: "reader", Operation: `${operation}`, On: `${resource}`, Name: `${name}` });
			if (name === MARKUP) await audit(page);
			await press(page, "Add rule");
			await sees(page.getByRole("table"), `${resource} ${name}`);
		}
		await audit(page);
		await press(page.getByRole("row", { name: MARKUP }), "Remove");
		await press(page, "Remove rule");
		await eventually(async () => assert.equal((await column(page, "Rules", "On")).length, 2));

		await follow(page, "Quotas");
		await press(page, "New quota");
		await fill(page, { Who: "reader", Limit: "unlimited" });
		assert.match(await command(page, "hark"), /^hark quota set reader '?connections=unlimited/);
		await press(page, "Set quota");
		await seesColumn(page, "Quotas", "Limit", ["unlimited"]);
		await seesColumn(page, "Largest users on this node", "User", ["root"]);
		await audit(page);
		await press(page, "Remove");
		await press(page, "Remove quota");
		await sees(page, "No quotas to show");

		await follow(page, "Tokens");
		await press(page, "New token");
		await fill(page, { Name: "deploy", Lifetime: "1h", "Your current password": PASSWORD });
		assert.match(await command(page, "hark"), /^hark token add deploy --for root --expires 1h /);
		await press(page, "Create token");
		const token = await field(page, "Token").innerText();
		await audit(page);
		const whoami = () => shell(`curl -s -H 'authorization: Bearer ${token}' ${NODES[0]}/whoami`);
		assert.match(await whoami(), /"user":"root"/);
		await press(page, "Close");
		await press(page, "Revoke: deploy");
		await press(page, "Revoke token");
		await sees(page, "Revoked deploy");
		assert.match(await whoami(), /not_authenticated/);
	},
	REFUSED,
);

scenario(
	"a user with few rights sees only their topics, and causes no refused request",
	async (page) => {
		for (const topic of ["public.news", "listed", "secret"])
			await api("POST /publish", { topic, message: `in ${topic}` });
		await api("POST /admin/groups", { name: "watched", kind: "queue", topic: "listed" });
		await api("POST /admin/acls", { principal: "reader", operation: "describe", resource: "group", name: "watched" });
		await page.goto("/ui/");
		await logIn(page, "reader");
		await sees(page, "You may not see the state of the cluster");
		await audit(page);
		await follow(page, "Topics");
		await seesColumn(page, "Topics", "Name", ["listed", "public.news"]);
		assert(await page.getByRole("button", { name: "New topic" }).isDisabled());
		await follow(page, "listed");
		await sees(page, "You may not read these messages");
		await page.goto("/ui/#/topics/public.news");
		await seesColumn(page, "Messages", "Message", ["in public.news"]);
		for (const [tab, button] of Object.entries({
			Publish: "Publish",
			Mode: "Switch to gossip",
			Settings: "Delete topic",
		})) {
			await follow(page, tab);
			assert(await page.getByRole("button", { name: button }).isDisabled());
		}
		await follow(page, "Rates");
		await sees(page, "Messages per second");
		await follow(page, "Replicas");
		await sees(page, "In sync.");
		await follow(page, "Live");
		await fill(page, { "Topics and patterns": "*", Start: "From the start" });
		await press(page, "Follow");
		await seesColumn(page, "Messages", "Topic", ["public.news"]);
		await page.goto("/ui/#/groups/watched/failed");
		await sees(page, "You may not read these messages");
		for (const name of ["Pause", "Purge"]) assert(await page.getByRole("button", { name }).isDisabled());
		assert.match(`${await page.getByRole("button", { name: "Redrive all" }).getAttribute("title")}`, /"alter"/);
		await page.goto("/ui/#/topics/listed/scheduled");
		await sees(page, "You may not read these messages");
		await follow(page, "Cluster");
		await sees(page, "You may not see the cluster");
		await follow(page, "Access");
		await seesColumn(page, "Users", "Name", ["reader (you)"]);
	},
	{ provoked: /401 .*whoami$/ },
);

scenario(
	"an expired login is shown, and the view continues afterwards",
	async (page) => {
		const { token } = await api("POST /admin/users/reader/tokens", { name: "brief", expires_in_ms: 36e5 });
		await page.goto("/ui/#/topics/public.news?search=news");
		await page.getByRole("radio", { name: "Token" }).check();
		await fill(page, { Token: token });
		await press(page, "Log in");
		await seesColumn(page, "Messages", "Message", ["in public.news"]);

		await api("DELETE /admin/users/reader/tokens?name=brief");
		await sees(page, "Your login has expired.");
		await api("POST /publish", { topic: "public.news", message: "more news" });
		await logIn(page, "reader");
		await seesColumn(page, "Messages", "Message", ["more news", "in public.news"]);
	},
	REFUSED,
);

scenario(
	"an anonymous visitor is offered a login for what needs one",
	async (page) => {
		await api("POST /admin/acls", { principal: "anonymous", operation: "read", resource: "topic", name: "public.*" });
		await page.goto("/ui/#/topics/secret");
		await sees(page, "Anonymous visitors may not see this.");
		await press(page.getByRole("main"), "Log in");
		await logIn(page, "root");
		await seesColumn(page, "Messages", "Message", ["in secret"]);
	},
	REFUSED,
);
