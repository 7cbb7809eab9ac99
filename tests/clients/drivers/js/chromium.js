// The driver for Chromium. Its page loads the client's source files unchanged, from another origin than the nodes'.

import { execSync } from "node:child_process";
import { once } from "node:events";
import { readFile } from "node:fs/promises";
import { createServer } from "node:http";
import { createInterface } from "node:readline";
import { text } from "node:stream/consumers";
import playwright from "../../../../crates/doors/console/node_modules/playwright-core/index.js";

const ROOT = new URL("../../../../", import.meta.url);
const SCRIPTS = /^\/(clients\/js\/src|tests\/clients\/drivers\/js)\/\w+\.js$/;
const PAGE = `<!doctype html><script type="module" src="/tests/clients/drivers/js/page.js"></script>`;

// The headless shell needs less processor time than the whole browser.
const executablePath = execSync("command -v chromium-headless-shell || command -v chromium").toString().trim();
const browser = await playwright.chromium.launch({ executablePath });
const input = createInterface({ input: process.stdin });
/** @type {string[]} */
const commands = [];
input.on("line", (line) => commands.push(line)).on("close", () => exit(0));

const port = Number(process.argv[2]);
const server = createServer(async (request, response) => {
	const { url = "" } = request;
	if (url === "/commands") {
		if (commands.length === 0) await once(input, "line");
		response.end(`[${commands.splice(0)}]`);
	} else if (url === "/events") {
		process.stdout.write(await text(request));
		response.end();
	} else if (url === "/crash") {
		console.error(await text(request));
		await exit(1);
	} else {
		const script = SCRIPTS.test(url) && (await readFile(new URL(`.${url}`, ROOT)));
		response.writeHead(200, { "content-type": script ? "text/javascript" : "text/html" }).end(script || PAGE);
	}
});
await once(server.listen(port, "127.0.0.1"), "listening");

// Playwright would record each request of a page of its own, which takes longer than the request.
const session = await browser.newBrowserCDPSession();
await session.send("Target.createTarget", { url: `http://127.0.0.1:${port}/` });

/** @param {number} status */
async function exit(status) {
	await browser.close();
	process.exit(status);
}
