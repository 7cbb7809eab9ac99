// The notice while the node does not respond.

import { session } from "../api/session.js";
import { useStore } from "../api/store.js";
import { clockTime } from "../text/time.js";
import { box, notice, plain, sentence } from "../ui/elements.js";
import { h } from "../vendor/preact.js";
import { hrefOn } from "./router.js";

export function Outage() {
	const { outage, identity } = useStore(session);
	if (!outage) return null;
	const servers = identity?.servers ?? [];
	const others = servers.length > 1 ? servers.filter((server) => server !== location.host).slice(0, 5) : [];
	return box(
		"outage",
		notice(
			"bad",
			sentence(outage.reason),
			identity && `The page shows the state at ${clockTime(outage.since)}. `,
			"It continues by itself when the node is back.",
			others.length > 0 && " Other nodes:",
			others.map((server) => [" ", h("a", { href: hrefOn(server) }, plain(server))]),
		),
	);
}
