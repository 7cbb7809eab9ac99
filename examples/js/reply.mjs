// node reply.mjs: answers each request. Several instances share the requests.

import { Hark } from "hark-client";

await new Hark().respond("upper", (request) => request.text.toUpperCase());
