// The conditions that select sessions, and the deletion of all that meet them.

import { PAGE_MAX, deleteSessions, listSessions } from "../../api/calls/mqtt.js";
import { useQuery } from "../../api/query.js";
import { denial, useShared } from "../../app/context.js";
import { replaceQuery, route } from "../../app/router.js";
import { nameOf } from "../../cube/nodes.js";
import { visible } from "../../text/escapes.js";
import { count, counted, ifValid, parseDuration } from "../../text/units.js";
import { Button } from "../../ui/button.js";
import { openDialog } from "../../ui/dialog.js";
import { box } from "../../ui/elements.js";
import { Filter, Select } from "../../ui/fields.js";
import { loaded } from "../../ui/page.js";
import { h } from "../../vendor/preact.js";
import { BulkDeletion } from "./bulk.js";

const STATES = {
	"": "Any state",
	online: "Online",
	offline: "Offline",
	"1h": "Offline for over an hour",
	"1d": "Offline for over a day",
	"7d": "Offline for over a week",
	"30d": "Offline for over 30 days",
};

/** Returns the conditions in the address. `state` is also a time offline. @returns {Api.MqttSessionQuery} */
export function conditions() {
	const { q, state = "", user, node } = route.value.query;
	return {
		prefix: q || undefined,
		online: state === "online" || state === "offline" ? state === "online" : undefined,
		offline_for_ms: ifValid(() => parseDuration(state, "The state")),
		user: user || undefined,
		node: node || undefined,
	};
}

export const hasConditions = () => Object.values(conditions()).some((it) => it !== undefined);

export function ConditionsBar() {
	const { identity, status } = useShared();
	const { state, node } = route.value.query;
	/** @param {string} name */
	const bind = (name) => ({
		value: route.value.query[name] ?? "",
		onValue: (/** @type {string} */ value) => replaceQuery({ [name]: value, after: null }),
	});
	// The address may hold a value that the lists lack.
	const states = { ...STATES };
	if (state && conditions().offline_for_ms !== undefined && !(state in STATES))
		Object.assign(states, { [state]: `Offline for over ${state}` });
	const nodes = Object.fromEntries([
		["", "Any node"],
		...(node ? [[node, visible(node)]] : []),
		...(status?.nodes ?? []).map((it) => [it.id, visible(nameOf(it))]),
	]);
	const denied =
		denial(identity, "alter", "the cluster") || (hasConditions() ? undefined : "Choose a condition first.");
	const onClick = () => openDialog("Delete the matching sessions", h(Deletion, { chosen: conditions() }));
	return box(
		"toolbar",
		h(Filter, { label: "Client id begins with", ...bind("q") }),
		h(Filter, { label: "User", ...bind("user") }),
		h(Select, { label: "State", isBare: true, options: states, ...bind("state") }),
		h(Select, { label: "Node", isBare: true, options: nodes, ...bind("node") }),
		box("buttons end", h(Button, { denied, onClick }, "Delete matching")),
	);
}

/** @param {{chosen: Api.MqttSessionQuery}} props */
function Deletion({ chosen }) {
	return loaded(useQuery(listSessions({ ...chosen, max: PAGE_MAX })), ({ sessions, next }) => {
		const online = count(sessions.filter((it) => it.online).length);
		const least = next ? "at least " : "";
		return h(
			BulkDeletion,
			{ noun: "session", call: deleteSessions(chosen) },
			h(
				"p",
				null,
				h("strong", null, `This deletes ${least}${counted(sessions.length, "session")} (${least}${online} online).`),
				" Their clients lose their subscriptions and the messages that wait for them. No will is published. This cannot be undone.",
			),
			h("p", null, "A session that no longer matches stays."),
		);
	});
}
