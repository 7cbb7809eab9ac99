// The heading and tabs of a view, and what it shows while it has no data.

import { authorization } from "../api/http.js";
import { askForLogin } from "../api/session.js";
import { href } from "../app/router.js";
import { visible } from "../text/escapes.js";
import { useEffect } from "../vendor/hooks.js";
import { Fragment, h } from "../vendor/preact.js";
import { Button } from "./button.js";
import { Commands } from "./commands.js";
import { openDialog } from "./dialog.js";
import { box, empty, link, notice, plain, sentence, span } from "./elements.js";

/**
 * @typedef {object} Props
 * @property {string} title
 * @property {"Topics" | "Groups"} [parent]
 * @property {Child} [badges]
 * @property {Child} [summary]
 * @property {Child} [actions]
 * @property {Call[]} [calls] The calls that return what the view shows.
 * @property {Child} [children]
 */

/** @param {Props} props */
export function Page({ title, parent, badges, summary, actions, calls, children }) {
	useEffect(() => void (document.title = `${visible(title)} · Hark`), [title]);
	const showCommands = () =>
		openDialog(
			"This view in a terminal",
			box(
				"stack",
				calls?.map((call) => h(Commands, { call })),
			),
		);
	return h(
		Fragment,
		null,
		box(
			"heading",
			box(
				"title",
				parent && h("a", { class: "parent", href: href([parent.toLowerCase()]) }, parent),
				h("h1", null, plain(title)),
				badges,
			),
			box(
				"buttons",
				calls && h(Button, { symbol: "terminal", label: "Commands", onClick: showCommands }, span("minor", "Commands")),
				actions,
			),
			summary && h("p", { class: "muted" }, summary),
		),
		children,
	);
}

/** The first tab has no name in the address. @param {string[]} base @param {Record<string, string>} labels @param {string} current */
export const tabs = (base, labels, current) =>
	h(
		"nav",
		{ class: "tabs", "aria-label": "Tabs" },
		Object.entries(labels).map(([tab, label], at) =>
			h("a", { href: href(at ? [...base, tab] : base), "aria-current": tab === current ? "page" : undefined }, label),
		),
	);

export const Loading = () => h("p", { class: "loading", role: "status" }, "Loading…");

/** @param {{title?: string, text?: string}} props */
export const NotFound = ({ title = "Page not found", text = "The console has no view at this address." }) =>
	h(Page, { title }, box("card", empty("search", "Nothing to show", text, link(href([]), "Go to the overview"))));

/**
 * Shows the data of a query, or why there is none. The frame reports lost connections and expired logins.
 * @template T @param {{data?: T, error?: import("../api/http.js").ApiError}} query @param {(data: T) => Child} show
 */
export function loaded({ data, error }, show) {
	const logIn = h("button", { class: "link", onClick: askForLogin }, "Log in");
	const failure =
		error?.status === 401
			? !authorization.value && notice("warn", "Anonymous visitors may not see this.", logIn)
			: error && error.status !== 0 && notice("bad", sentence(error.message));
	return h(Fragment, null, failure, data ? show(data) : !failure && h(Loading, null));
}
