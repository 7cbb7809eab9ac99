// The driver for Node.

import { createInterface } from "node:readline";
import { run } from "./commands.js";

/** @param {object} event */
const write = (event) => void process.stdout.write(`${JSON.stringify(event)}\n`);

write({ event: "started" });
for await (const line of createInterface({ input: process.stdin })) void run(JSON.parse(line), write);
process.exit();
