// node chat.mjs ROOM NAME: prints the room's last 50 messages and all later ones, and sends each line of input.

import { createInterface } from "node:readline";
import { Hark } from "hark-client";

const [room, name] = process.argv.slice(2);
const hark = new Hark();
const messages = await hark.subscribe("chat", { key: room, start: "last:50" });

async function send() {
	for await (const text of createInterface(process.stdin))
		await hark.publish("chat", `${name}: ${text}`, { key: room });
	messages.close();
}

void send();
for await (const message of messages) console.log(message.text);
