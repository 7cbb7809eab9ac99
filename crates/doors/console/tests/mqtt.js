// MQTT names, retained messages and sessions on a single node.

import assert from "node:assert/strict";
import { audit, command, fill, press, scenario, sees, seesColumn } from "./support/browser.js";
import { connectDevice } from "./support/mqtt.js";
import { MARKUP, api, shell } from "./support/nodes.js";

/** @param {string} name @param {string} message @param {object} [options] */
const retain = (name, message, options) =>
	api("POST /mqtt/publish", { name, messages: [message], retain: true, ...options });

/** A level, so without the slashes. */
const HOSTILE = MARKUP.replaceAll("/", "");

scenario("retained messages are a tree, in which they are read and deleted", async (page) => {
	await retain("site", "parent");
	await retain(`site/${HOSTILE}/raw`, "/wAB", { message_encoding: "base64" });
	await retain("$hidden/a", MARKUP);
	await Promise.all(Array.from({ length: 120 }, (_, n) => retain(`site/many/${1000 + n}`, "m")));
	await page.goto("/ui/#/mqtt/retained");
	await press(page, "site/");
	await press(page, `${HOSTILE}/`);
	await audit(page);
	await press(page, "raw");
	await sees(page.getByRole("dialog"), "ff 00 01");
	await press(page, "Close");
	await press(page, "$hidden/");
	await press(page, "a");
	await sees(page.getByRole("dialog"), MARKUP);
	await press(page, "Close");
	await press(page, "many/");
	await press(page, "Show more");
	await sees(page, "1119");

	await press(page, "Delete all below site/");
	assert.match(await command(page, "hark"), /^hark mqtt delete-retained 'site\/\+\/#' --yes/);
	await press(page, "Delete retained messages");
	await sees(page, "Deleted 121 retained messages");
	await fill(page, { "MQTT filter": "#" });
	await seesColumn(page, "Retained messages", "Name", ["site"]);
});

scenario("the live view follows MQTT filters", async (page) => {
	await api("POST /admin/topics", { name: "commands", mqtt_filter: "hall 1/cmd" });
	await retain("hall 1/temp", "21");
	await page.goto("/ui/#/live");
	await fill(page, { "Topics and patterns": "hall 1/#, other/+" });
	await press(page, "Follow");
	await seesColumn(page, "Messages", "Retained", ["retained"]);
	await retain("hall 1/cmd", MARKUP, { retain: false });
	await seesColumn(page, "Messages", "Name", ["hall 1/cmd", "hall 1/temp"]);
	await press(page, "Pause");
	await retain("other/a", "paused", { retain: false });
	await press(page, "Resume");
	await seesColumn(page, "Messages", "Name", ["other/a", "hall 1/cmd", "hall 1/temp"]);
	await audit(page);
	await page.getByRole("table").getByRole("button").nth(1).click();
	await sees(page.getByRole("dialog"), "commands");
});

scenario("sessions are described, filtered and deleted in bulk", async (page) => {
	await connectDevice("pump-1");
	for (const id of ["pump-2", `pump-${MARKUP}`, "valve"]) (await connectDevice(id)).end();
	await page.goto("/ui/#/mqtt?q=pump&state=offline");
	await seesColumn(page, "MQTT sessions", "Client id", ["pump-2", `pump-${MARKUP}`]);
	await audit(page);
	await press(page, "pump-2");
	for (const text of ["127.0.0.1:", "3.1.1", "connection lost"]) await sees(page.getByRole("dialog"), text);
	await press(page, "Close");

	await press(page, "Delete matching");
	await sees(page, "This deletes 2 sessions (0 online)");
	const shown = await command(page, "hark");
	await connectDevice("pump-2");
	await press(page, "Delete sessions");
	await sees(page, "Deleted 1 session");
	assert.equal(await shell(shown), "deleted 0 sessions\n");
	await fill(page, { State: "Any state" });
	await seesColumn(page, "MQTT sessions", "Client id", ["pump-1", "pump-2"]);
});
