// The sidebar: sections, the node in use, the user and the theme.

import { askForLogin, logOut } from "../api/session.js";
import { useStore } from "../api/store.js";
import { nameOf } from "../cube/nodes.js";
import { box, icon, plain, span } from "../ui/elements.js";
import { Segments } from "../ui/fields.js";
import { h } from "../vendor/preact.js";
import { useShared } from "./context.js";
import { href, route } from "./router.js";
import { theme } from "./theme.js";

const SECTIONS = /** @type {const} */ ([
	["", "Overview", "pulse"],
	["topics", "Topics", "layers"],
	["live", "Live", "play"],
	["groups", "Groups & queues", "people"],
	["mqtt", "MQTT", "send"],
	["cluster", "Cluster", "cube"],
	["access", "Access", "key"],
]);

export const brand = () => span("brand", h("img", { src: "icon.svg", alt: "", width: 28, height: 28 }), "Hark");

export function Navigation() {
	const [current = ""] = useStore(route).path;
	const { identity, status } = useShared();
	const links = SECTIONS.map(([section, label, symbol]) =>
		h("a", { href: href([section]), "aria-current": section === current ? "page" : undefined }, icon(symbol), label),
	);
	return h(
		"header",
		{ class: "sidebar" },
		brand(),
		h("nav", { "aria-label": "Sections" }, links),
		box(
			"account",
			status &&
				h(
					"p",
					{ class: "muted" },
					"Node ",
					plain(nameOf(status.nodes.find(({ id }) => id === status.id) ?? status)),
					` · ${status.version}`,
				),
			h(Account, { identity }),
			h(Segments, {
				label: "Theme",
				value: useStore(theme),
				onValue: (value) => theme.set(value),
				options: { auto: "Auto", light: "Light", dark: "Dark" },
			}),
		),
	);
}

/** @param {{identity: Api.Whoami}} props */
function Account({ identity }) {
	if (identity.login === "off") {
		return h("a", { class: "open-warning", href: href(["access"]) }, icon("unlocked"), "Open to everyone");
	}
	const isLoggedIn = identity.user !== null || identity.admin;
	const onClick = isLoggedIn ? logOut : askForLogin;
	return h(
		"p",
		{ class: "user" },
		h("strong", null, plain(identity.user ?? (isLoggedIn ? "administrator" : "anonymous"))),
		h("button", { class: "link", onClick }, isLoggedIn ? "Log out" : "Log in"),
	);
}
