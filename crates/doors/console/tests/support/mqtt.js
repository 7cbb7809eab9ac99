// Just enough of MQTT 3.1.1 to leave a persistent session.

import { once } from "node:events";
import { connect } from "node:net";
import { NODES } from "./nodes.js";

/** Connects without a clean session. Ending the socket takes the client offline. @param {string} id Up to 100 bytes. */
export async function connectDevice(id) {
	const { hostname, port } = new URL(NODES[0] ?? "");
	const name = Buffer.from(id);
	const body = [0, 4, ...Buffer.from("MQTT"), 4, 0, 0, 240, 0, name.length, ...name];
	const socket = connect(Number(port), hostname);
	socket.write(Buffer.from([0x10, body.length, ...body]));
	await once(socket, "data");
	return socket.unref();
}
