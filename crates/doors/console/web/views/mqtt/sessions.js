// The list of MQTT sessions, the details of one, and the form that deletes it.

import { deleteSession, describeSession, listSessions } from "../../api/calls/mqtt.js";
import { useQuery } from "../../api/query.js";
import { useStore } from "../../api/store.js";
import { REFRESH_MS, denial, useShared } from "../../app/context.js";
import { href, route } from "../../app/router.js";
import { nameOf } from "../../cube/nodes.js";
import { visible } from "../../text/escapes.js";
import { count, counted, duration } from "../../text/units.js";
import { Button } from "../../ui/button.js";
import { Dialog, openDialog } from "../../ui/dialog.js";
import { age, badge, definitions, empty, link, muted, notice, plain, plainName, sentence } from "../../ui/elements.js";
import { form } from "../../ui/form.js";
import { loaded } from "../../ui/page.js";
import { PAGE_ROWS, Pager, table } from "../../ui/table.js";
import { toast } from "../../ui/toasts.js";
import { useState } from "../../vendor/hooks.js";
import { Fragment, h } from "../../vendor/preact.js";
import { ConditionsBar, conditions, hasConditions } from "./conditions.js";

export const sessionsCall = () => listSessions({ ...conditions(), max: PAGE_ROWS, after: route.value.query.after });

export function Sessions() {
	const { after } = useStore(route).query;
	const { identity, status } = useShared();
	const query = useQuery(sessionsCall(), REFRESH_MS);
	const [opened, open] = useState(/** @type {string | null} */ (null));
	const denied = denial(identity, "alter", "the cluster");
	/** @param {Api.MqttSessionSummary} it */
	function deleteButton({ client_id: id }) {
		const onClick = () => openDialog("Delete an MQTT session", deletion(id));
		return h(Button, { kind: "quiet", label: `Delete: ${visible(id)}`, denied, onClick }, "Delete");
	}
	const none =
		hasConditions() || after
			? empty("search", "No session matches", "A session must meet all conditions.")
			: empty(
					"people",
					"No MQTT sessions",
					"A client has a session while it is connected, or until the session expires.",
				);
	return h(
		Fragment,
		null,
		h(ConditionsBar, null),
		loaded(query, ({ sessions, next, unavailable }) => [
			unavailable[0] && notice("warn", "Some sessions may be missing from this list.", sentence(unavailable[0].reason)),
			table({
				label: "MQTT sessions",
				rows: sessions,
				empty: none,
				keyOf: (it) => it.client_id,
				columns: [
					[
						"Client id",
						(it) => h("button", { class: "link", onClick: () => open(it.client_id) }, plainName(it.client_id)),
						"wide name",
					],
					["State", stateBadge],
					["For", (it) => age(it.since), "number minor"],
					["User", (it) => plain(it.user ?? "–"), "key minor"],
					["Node", (it) => nodeName(it.node, status), "minor"],
					["Subscriptions", (it) => count(it.subscription_count), "number minor"],
					["Actions", deleteButton, "actions"],
				],
			}),
			(next || after) &&
				h(Pager, {
					summary: `${counted(sessions.length, "session")} on this page`,
					name: "after",
					next: next && !query.isStale ? { after: next } : undefined,
				}),
		]),
		opened !== null && h(SessionDrawer, { id: opened, onClose: () => open(null) }),
	);
}

/** @param {{id: string, onClose: () => void}} props */
function SessionDrawer({ id, onClose }) {
	const { status } = useShared();
	const query = useQuery(describeSession(id), REFRESH_MS);
	return h(
		Dialog,
		{ title: "MQTT session", isDrawer: true, onClose },
		loaded(query, ({ session, will_topic, subscriptions, open_outgoing, open_incoming, topics, ...connection }) => [
			definitions("facts", [
				["Client id", h("code", null, plainName(id))],
				["State", [stateBadge(session), " for ", age(session.since)]],
				["User", session.user ? plain(session.user) : muted("none")],
				["Node", nodeName(session.node, status)],
				...connectionFacts(connection),
				["Expires", expiryOf(session)],
				["Will topic", will_topic ? h("code", null, plainName(will_topic)) : muted("none")],
				["Open packets", `${count(open_outgoing)} to the client, ${count(open_incoming)} from it`],
			]),
			table({
				label: "Subscriptions",
				rows: subscriptions,
				empty: h("p", null, muted("No subscriptions.")),
				keyOf: (it) => it.filter,
				columns: [
					["Filter", (it) => plainName(it.filter), "wide name"],
					["QoS", (it) => it.qos, "number"],
				],
			}),
			subscriptions.length < session.subscription_count &&
				h("p", null, muted(`These are the first of ${counted(session.subscription_count, "subscription")}.`)),
			table({
				label: "Lag",
				rows: topics,
				keyOf: (it) => it.topic,
				columns: [
					["Topic", (it) => link(href(["topics", it.topic]), plain(it.topic)), "wide name"],
					["Lag", (it) => (it.lag == null ? "unknown" : count(it.lag)), "number"],
				],
			}),
		]),
	);
}

/**
 * @param {Pick<Api.MqttSession, "address" | "protocol" | "keep_alive_seconds" | "last_disconnect_at" | "last_disconnect_reason">} it
 * @returns {[string, Child][]}
 */
function connectionFacts({ address, protocol, keep_alive_seconds: seconds, ...last }) {
	const reason = last.last_disconnect_reason;
	const when = last.last_disconnect_at != null && [", ", age(last.last_disconnect_at, " ago")];
	return [
		["Address", address ? plain(address) : muted("unknown")],
		["MQTT version", protocol ? plain(protocol) : muted("unknown")],
		["Keep-alive", seconds == null ? muted("unknown") : seconds === 0 ? "off" : duration(seconds * 1000)],
		["Last disconnect", reason ? [plain(reason.replaceAll("_", " ")), when] : muted("none known")],
	];
}

/** @param {Api.MqttSessionSummary} session */
const stateBadge = ({ online }) => (online ? badge("good", "online") : badge("plain", "offline"));

/** @param {number} id @param {Api.Status} [status] */
function nodeName(id, status) {
	const node = status?.nodes.find((it) => it.id === id);
	return plain(node ? nameOf(node) : String(id));
}

/** @param {Api.MqttSessionSummary} session */
function expiryOf({ expiry_ms: ms }) {
	if (ms == null) return "never";
	return ms === 0 ? "with its connection" : `${duration(ms)} after its connection ends`;
}

/** @param {string} id */
const deletion = (id) =>
	form(
		{
			verb: "Delete session",
			call: () => deleteSession(id),
			onDone: ({ confirmed }) =>
				confirmed
					? toast("good", "Deleted the session")
					: toast("warn", "Deleted the session, but a node did not respond, so it may reappear"),
			isDangerous: true,
		},
		h(
			"p",
			null,
			"The client ",
			h("code", null, plainName(id)),
			" loses its connection, its subscriptions and the messages that wait for it. Its will is not published. This cannot be undone.",
		),
		h("p", null, "The client can connect again, and then starts a new session."),
	);
