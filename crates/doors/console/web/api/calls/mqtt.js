// The calls for MQTT sessions and retained messages. Client ids and names go into the body: they may not fit in a URL.

import { DURATIONS, exact } from "../../text/units.js";

/** The most that a node deletes or lists in one call. */
export const PAGE_MAX = 1000;

/** @param {Api.MqttSessionQuery} query */
const sessionOptions = ({ online, user, offline_for_ms: ms, ...same }) => ({
	...same,
	state: online == null ? undefined : online ? "online" : "offline",
	"of-user": user,
	"offline-for": ms == null ? undefined : exact(ms, DURATIONS),
});

/** @param {Api.MqttSessionQuery} body @returns {Call<Api.MqttSessions>} */
export const listSessions = (body) => ({
	method: "POST",
	path: "admin/mqtt/sessions",
	body,
	hark: { name: "mqtt sessions", options: sessionOptions(body) },
});

/** @param {Api.MqttSessionQuery} conditions @returns {Call<Api.MqttSessionsDeleted>} */
export const deleteSessions = (conditions) => ({
	method: "POST",
	path: "admin/mqtt/sessions/delete-matching",
	body: { ...conditions, max: PAGE_MAX },
	hark: { name: "mqtt delete-sessions", options: { ...sessionOptions(conditions), yes: true } },
});

/** @param {string} id @returns {Call<Api.MqttSession>} */
export const describeSession = (id) => ({
	method: "POST",
	path: "admin/mqtt/sessions/describe",
	body: { client_id: id },
	hark: { name: "mqtt describe", args: [id] },
});

/** @param {string} id @returns {Call<Api.MqttDeleted>} */
export const deleteSession = (id) => ({
	method: "POST",
	path: "admin/mqtt/sessions/delete",
	body: { client_id: id },
	hark: { name: "mqtt delete", args: [id] },
});

/** @param {string | undefined} filter @param {{after?: string, max: number}} page @returns {Call<Api.MqttRetained>} */
export const listRetained = (filter, page) => ({
	method: "POST",
	path: "admin/mqtt/retained",
	body: { filter, ...page },
	hark: { name: "mqtt retained", args: filter ? [filter] : [], options: page },
});

/** @param {{prefix: string, after?: string, max: number}} body @returns {Call<Api.MqttTree>} */
export const listLevel = (body) => ({
	method: "POST",
	path: "admin/mqtt/retained/tree",
	body,
	hark: { name: "mqtt retained", args: body.prefix ? [`${body.prefix}#`] : [] },
});

/** @param {string} name @returns {Call<Api.Record>} */
export const readRetained = (name) => ({
	method: "POST",
	path: "admin/mqtt/retained/read",
	body: { name },
	hark: { name: "mqtt read", args: [name] },
});

/** @param {string} filter @returns {Call<Api.MqttRetainedDeleted>} */
export const deleteRetained = (filter) => ({
	method: "POST",
	path: "admin/mqtt/retained/delete",
	body: { filter, max: PAGE_MAX },
	hark: { name: "mqtt delete-retained", args: [filter], options: { yes: true } },
});

/** @param {string[]} filters @param {boolean} skipsRetained @param {string} [cursor] @returns {Call} */
export const streamFilters = (filters, skipsRetained, cursor) => ({
	method: "POST",
	path: "mqtt/stream",
	body: { filters, skip_retained: skipsRetained, cursor },
	hark: { name: "sub", args: filters, options: { mqtt: true, from: skipsRetained ? "latest" : undefined } },
});
