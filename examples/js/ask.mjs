// node ask.mjs TEXT: sends a request, and prints the reply.

import { Hark } from "hark-client";

const hark = new Hark();
const inbox = crypto.randomUUID();
const replies = await hark.subscribe("replies", { key: inbox, timeoutMs: 30_000 });
await hark.publish("requests", process.argv[2], { key: inbox });
console.log((await replies.next()).value?.text);
replies.close();
