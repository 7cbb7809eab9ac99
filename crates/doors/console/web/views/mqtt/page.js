// The sessions of MQTT clients and the retained messages, each in a tab.

import { useStore } from "../../api/store.js";
import { denial, useShared } from "../../app/context.js";
import { route } from "../../app/router.js";
import { box, empty } from "../../ui/elements.js";
import { NotFound, Page, tabs } from "../../ui/page.js";
import { h } from "../../vendor/preact.js";
import { Retained, retainedCall } from "./retained.js";
import { Sessions, sessionsCall } from "./sessions.js";

const LABELS = { sessions: "Sessions", retained: "Retained messages" };

/** @param {{tab?: string}} props */
export function MqttPage({ tab = "sessions" }) {
	useStore(route);
	const denied = denial(useShared().identity, "describe", "the cluster");
	if (!Object.hasOwn(LABELS, tab)) return h(NotFound, null);
	const isSessions = tab === "sessions";
	return h(
		Page,
		{ title: "MQTT", calls: [isSessions ? sessionsCall() : retainedCall()] },
		tabs(["mqtt"], LABELS, tab),
		box(
			"card",
			denied ? empty("key", "You may not see MQTT clients", denied) : h(isSessions ? Sessions : Retained, null),
		),
	);
}
