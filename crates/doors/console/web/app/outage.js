// The notice while the node does not respond.

import { session } from "../api/session.js";
import { useStore } from "../api/store.js";
import { clockTime } from "../text/time.js";
import { box, notice, plain, sentence } from "../ui/elements.js";
import { h } from "../vendor/preact.js";
import { useShared } from "./context.js";
import { hrefOn } from "./router.js";

const LINKS_MAX = 5;

export function Outage() {
	const { outage, identity } = useStore(session);
	const { status } = useShared();
	if (!outage) return null;
	const others = otherServers(identity?.servers ?? [], status);
	return box(
		"outage",
		notice(
			"bad",
			sentence(outage.reason),
			identity && `The page shows the state at ${clockTime(outage.since)}. `,
			"It continues automatically when the node is back.",
			others.length > 0 && " Other nodes:",
			others.map((server) => [" ", h("a", { href: hrefOn(server) }, plain(server))]),
		),
	);
}

/** Returns the addresses of the other nodes, with those that were down last. @param {string[]} servers @param {Api.Status | undefined} status */
function otherServers(servers, status) {
	if (servers.length < 2) return [];
	const nodes = new Map(status?.nodes.map((node) => [node.http, node]));
	// The page's address may be another name of the node. Only the status tells, and not every user may read it.
	const port = location.port || (location.protocol === "https:" ? 443 : 80);
	const hosts = location.hostname === "localhost" ? ["localhost", "127.0.0.1", "[::1]"] : [location.hostname];
	const own = [...hosts.map((host) => `${host}:${port}`), status?.nodes.find(({ id }) => id === status.id)?.http];
	/** @param {string} server */
	const rank = (server) => Number(nodes.get(server)?.liveness === "down");
	return servers
		.filter((server) => !own.includes(server))
		.sort((a, b) => rank(a) - rank(b))
		.slice(0, LINKS_MAX);
}
