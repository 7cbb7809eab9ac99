// node reply.mjs: answers each request, under its key. Several instances share the requests.

import { Hark } from "hark-client";

const hark = new Hark();
await hark.work("requests", "upper", (job) => hark.publish("replies", job.text.toUpperCase(), { key: job.key }));
