// Usage: echo.js URL NAME [VERSION]. Subscribes to the name, publishes to it with each QoS, and prints what arrives.

import { on } from "node:events";
import mqtt from "mqtt";

const [url = "", name = "", version] = process.argv.slice(2);
const client = await mqtt.connectAsync(url, version === "5" ? { protocolVersion: 5 } : {}, false);
const messages = on(/** @type {import("node:events").EventEmitter} */ (/** @type {unknown} */ (client)), "message");
await client.subscribeAsync(name, { qos: 2 });
for (const qos of /** @type {const} */ ([0, 1, 2])) {
	await client.publishAsync(name, `sent with ${qos}`, { qos });
	const [topic, payload, packet] = (await messages.next()).value ?? [];
	console.log(`${topic} ${packet.qos} ${payload}`);
}
await client.endAsync();
