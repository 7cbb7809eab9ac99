// The frame around every view, and the choice of view by address.

import { session } from "../api/session.js";
import { useStore } from "../api/store.js";
import { DialogHost } from "../ui/dialog.js";
import { box } from "../ui/elements.js";
import { Loading, NotFound } from "../ui/page.js";
import { Toasts } from "../ui/toasts.js";
import { useEffect, useErrorBoundary, useRef } from "../vendor/hooks.js";
import { Fragment, h } from "../vendor/preact.js";
import { AccessPage } from "../views/access/page.js";
import { ClusterPage } from "../views/cluster/page.js";
import { GroupsPage } from "../views/groups/list.js";
import { GroupPage } from "../views/groups/page.js";
import { LivePage } from "../views/live/page.js";
import { MqttPage } from "../views/mqtt/page.js";
import { OverviewPage } from "../views/overview/page.js";
import { TopicsPage } from "../views/topics/list.js";
import { TopicPage } from "../views/topics/page.js";
import { SharedProvider } from "./context.js";
import { Login } from "./login.js";
import { Navigation } from "./navigation.js";
import { Outage } from "./outage.js";
import { route } from "./router.js";

export function App() {
	const { identity, form, outage } = useStore(session);
	return h(
		Fragment,
		null,
		identity
			? h(SharedProvider, { identity, key: `user ${identity.user}` }, h(Frame, null))
			: !form && h("main", { class: "starting" }, outage ? h(Outage, null) : h(Loading, null)),
		form && h(Login, { reason: form }),
	);
}

function Frame() {
	const { path } = useStore(route);
	const main = useRef(/** @type {HTMLElement | null} */ (null));
	const page = JSON.stringify(path.slice(0, path[0] === "access" || path[0] === "mqtt" ? 1 : 2));
	const shown = useRef(page);
	useEffect(() => {
		if (shown.current === page) return;
		shown.current = page;
		main.current?.focus({ preventScroll: true });
		scrollTo(0, 0);
	}, [page]);
	return box(
		"frame",
		h("button", { class: "button skip", onClick: () => main.current?.focus() }, "Skip to content"),
		h(Navigation, null),
		h("main", { ref: main, tabIndex: -1 }, h(Outage, null), h(View, { key: page })),
		h(DialogHost, null),
		h(Toasts, null),
	);
}

function View() {
	const [section, name, tab] = useStore(route).path;
	// A defect in one view must not take the navigation with it.
	const [defect] = useErrorBoundary((error) => reportError(error));
	if (defect) return h(NotFound, { title: "This view failed", text: `${defect}. Reload the page to try again.` });
	switch (section) {
		case undefined:
			return h(OverviewPage, null);
		case "topics":
			return name ? h(TopicPage, { name, tab }) : h(TopicsPage, null);
		case "live":
			return h(LivePage, null);
		case "groups":
			return name ? h(GroupPage, { name, tab }) : h(GroupsPage, null);
		case "mqtt":
			return h(MqttPage, { tab: name });
		case "cluster":
			return h(ClusterPage, null);
		case "access":
			return h(AccessPage, { tab: name });
		default:
			return h(NotFound, null);
	}
}
