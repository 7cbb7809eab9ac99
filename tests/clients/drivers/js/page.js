// The script of the Chromium driver's page. It exchanges commands and events with its own origin.

import { run } from "./commands.js";

// Loopback counts as a secure context, so the page removes the functions that other pages on plain HTTP lack.
Reflect.deleteProperty(Crypto.prototype, "randomUUID");
Reflect.deleteProperty(Crypto.prototype, "subtle");

let unsent = "";
let sent = Promise.resolve();

/** @param {object} event */
function write(event) {
	if (unsent === "") {
		sent = sent.then(async () => {
			const body = unsent;
			unsent = "";
			await fetch("/events", { method: "POST", body });
		});
	}
	unsent += `${JSON.stringify(event)}\n`;
}

/** @param {unknown} error */
const crash = (error) => fetch("/crash", { method: "POST", body: error instanceof Error ? error.stack : `${error}` });
addEventListener("error", (event) => crash(event.error));
addEventListener("unhandledrejection", (event) => crash(event.reason));

write({ event: "started" });
for (;;) for (const command of await (await fetch("/commands")).json()) void run(command, write);
