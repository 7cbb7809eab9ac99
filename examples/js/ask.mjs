// node ask.mjs TEXT: sends a request, and prints the reply.

import { Hark } from "hark-client";

const reply = await new Hark().request("upper", process.argv[2]);
console.log(reply.text);
