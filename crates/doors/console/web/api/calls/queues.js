// The calls that only queues have. groups.js describes, resets and deletes them.

import { DURATIONS, exact } from "../../text/units.js";
import { locate } from "./groups.js";

/** @param {string} name @param {string} topic @param {string} from @param {Api.QueueSettings} config @returns {Call} */
export const createQueue = (name, topic, from, config) => ({
	method: "POST",
	path: "admin/groups",
	body: { name, kind: "queue", topic, from, config },
	hark: { name: "group create", args: [name], options: { queue: true, topic, from, ...optionsOf(config) } },
});

/** @param {string} queue @param {Api.QueueSettings} body @returns {Call} */
export const configureQueue = (queue, body) => ({
	method: "PATCH",
	...locate(queue),
	body,
	hark: { name: "group config", args: [queue], options: optionsOf(body) },
});

/**
 * @param {string} queue @param {{state?: string, after?: string}} filter @param {number} [truncate]
 * @returns {Call<Api.QueueMessages>}
 */
export function listQueueMessages(queue, filter, truncate) {
	const { path, query } = locate(queue, "/messages");
	const hark = { name: "group messages", args: [queue], options: filter };
	return { method: "GET", path, query: { ...query, ...filter, truncate }, hark };
}

/** @param {string} queue @param {number} [max] @returns {Call<Api.Redriven>} */
export const redrive = (queue, max) => ({
	method: "POST",
	...locate(queue, "/redrive"),
	body: { max },
	hark: { name: "group redrive", args: [queue], options: { max } },
});

/** @param {string} queue @returns {Call<Api.Redriven>} */
export const discardFailed = (queue) => ({
	method: "DELETE",
	...locate(queue, "/failed"),
	hark: { name: "group discard", args: [queue] },
});

/**
 * @param {string} queue @param {"redrive" | "discard"} verb @param {Api.Position[]} messages
 * @returns {Call<Api.Redriven>}
 */
export const disposeOf = (queue, verb, messages) => ({
	method: "POST",
	...locate(queue, `/${verb}`),
	body: { messages: messages.map(({ partition, offset }) => ({ partition, offset })) },
	hark: { name: `group ${verb}`, args: [queue, ...messages.map((it) => `${it.partition}:${it.offset}`)] },
});

/** @param {string} queue @returns {Call} */
export const purgeQueue = (queue) => ({
	method: "POST",
	...locate(queue, "/purge"),
	hark: { name: "group purge", args: [queue] },
});

/** @param {Api.QueueSettings} settings */
const optionsOf = (settings) =>
	Object.fromEntries(
		Object.entries(settings).map(([name, value]) => [
			name.replace(/_ms$/, "").replaceAll("_", "-"),
			name.endsWith("_ms") && typeof value === "number" ? exact(value, DURATIONS) : String(value ?? "default"),
		]),
	);
