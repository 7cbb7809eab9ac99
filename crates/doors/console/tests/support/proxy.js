// A reverse proxy in front of the first node.

import { once } from "node:events";
import { createServer, request } from "node:http";
import { NODES } from "./nodes.js";

/** Returns the node's address through the proxy, which strips `prefix`. @param {string} prefix */
export async function startProxy(prefix) {
	const server = createServer((incoming, outgoing) => {
		const { url = "", method, headers } = incoming;
		if (!url.startsWith(`${prefix}/`)) return void outgoing.writeHead(404).end();
		const upstream = request(NODES[0] + url.slice(prefix.length), { method, headers }, (response) =>
			response.pipe(outgoing.writeHead(response.statusCode ?? 502, response.headers)),
		);
		incoming.pipe(upstream.on("error", () => outgoing.destroy()));
	});
	await once(server.listen(0, "127.0.0.1").unref(), "listening");
	return `http://127.0.0.1:${/** @type {import("node:net").AddressInfo} */ (server.address()).port}${prefix}/`;
}
