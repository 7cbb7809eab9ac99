// node worker.mjs: runs the jobs of the topic `mail`. A job is done when `send` returns, and is retried when it throws.

import { Hark } from "hark-client";

/** @param {import("hark-client").Job} job */
function send(job) {
	console.log("sent to", job.json().to.toLowerCase());
}

await new Hark().work("mail", "senders", send, { concurrency: 4 });
