// node webhook.mjs PORT: receives the webhooks of `hark sub --post`, and verifies them with `standardwebhooks`.

import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import { text } from "node:stream/consumers";
import { Webhook, WebhookVerificationError } from "standardwebhooks";

const webhook = new Webhook(readFileSync("webhook.secret", "utf8").split(/\s/)[0] ?? "");

createServer(async (request, response) => {
	try {
		const order = webhook.verify(await text(request), /** @type {Record<string, string>} */ (request.headers));
		console.log("order", /** @type {{id: number}} */ (order).id);
		response.writeHead(204).end();
	} catch (error) {
		response.writeHead(error instanceof WebhookVerificationError ? 401 : 500).end();
	}
}).listen(Number(process.argv[2]), "127.0.0.1");
