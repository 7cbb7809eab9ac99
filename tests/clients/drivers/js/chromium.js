// The driver for Chromium. Its page loads the client's source files unchanged, from another origin than the nodes'.

import { execSync } from "node:child_process";
import { once } from "node:events";
import { readFile } from "node:fs/promises";
import { createServer } from "node:http";
import { createInterface } from "node:readline";
import playwright from "../../../../crates/doors/console/node_modules/playwright-core/index.js";

const ROOT = new URL("../../../../", import.meta.url);
const SCRIPTS = /^\/(clients\/js\/src|tests\/clients\/drivers\/js)\/\w+\.js$/;
// Loopback counts as a secure context, so the page removes the functions that other pages on plain HTTP lack.
const PAGE = `<!doctype html><link rel="icon" href="data:,"><script type="module">
	delete Crypto.prototype.randomUUID;
	delete Crypto.prototype.subtle;
	const { run } = await import("/tests/clients/drivers/js/commands.js");
	window.run = (line) => void run(JSON.parse(line), (event) => console.info(JSON.stringify(event)));
	console.info('{"event":"started"}');
</script>`;

const port = Number(process.argv[2]);
const server = createServer(async ({ url = "" }, response) => {
	const script = SCRIPTS.test(url) && (await readFile(new URL(`.${url}`, ROOT)));
	response.writeHead(200, { "content-type": script ? "text/javascript" : "text/html" }).end(script || PAGE);
});
await once(server.listen(port, "127.0.0.1"), "listening");

const browser = await playwright.chromium.launch({ executablePath: execSync("command -v chromium").toString().trim() });
const page = await browser.newPage();
page.on("console", (message) => message.type() === "info" && process.stdout.write(`${message.text()}\n`));
page.on("pageerror", async (error) => {
	console.error(error);
	await browser.close();
	process.exit(1);
});
await page.goto(`http://127.0.0.1:${port}/`);
for await (const line of createInterface({ input: process.stdin })) {
	await page.evaluate((command) => Reflect.get(window, "run")(command), line);
}
await browser.close();
process.exit();
