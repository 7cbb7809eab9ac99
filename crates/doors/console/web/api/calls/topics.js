// The calls that administer topics.

import { DURATIONS, SIZES, exact } from "../../text/units.js";
import { nodeArgument } from "./cluster.js";

/** @param {string} topic */
const topicPath = (topic) => `admin/topics/${encodeURIComponent(topic)}`;

/** @param {Api.TopicFilter} filter @returns {Call<Api.Topics>} */
export const listTopics = (filter) => ({
	method: "GET",
	path: "admin/topics",
	query: filter,
	hark:
		filter.mode || filter.degraded
			? "hark topic list does not filter by mode or health."
			: { name: "topic list", options: { contains: filter.contains } },
});

/** @returns {Call<Api.TopicRates>} */
export const getRates = () => ({
	method: "GET",
	path: "admin/rates",
	hark: "hark has no command that shows the rates of topics.",
});

/** @param {string} contains @returns {Call<Api.TopicNames>} */
export const suggestTopics = (contains) => ({
	method: "GET",
	path: "topic-names",
	query: { contains: contains || undefined, max: 20 },
	hark: { name: "topic list", options: { contains } },
});

/** @param {string} topic @returns {Call<Api.Topic>} */
export const getTopic = (topic) => ({
	method: "GET",
	path: topicPath(topic),
	hark: { name: "topic describe", args: [topic] },
});

/** @param {string} topic @returns {Call<Api.Progress>} */
export const getProgress = (topic) => ({
	method: "GET",
	path: `${topicPath(topic)}/progress`,
	hark: { name: "topic progress", args: [topic] },
});

/** @param {Api.NewTopic} topic @returns {Call} */
export function createTopic(topic) {
	const { name, mode, config, ...layout } = topic;
	const options = { mode, ...settingOptions({ ...layout, ...config }) };
	return { method: "POST", path: "admin/topics", body: topic, hark: { name: "topic create", args: [name], options } };
}

/** @param {string} topic @param {Api.Settings} changes @returns {Call} */
export const configureTopic = (topic, changes) => ({
	method: "PATCH",
	path: topicPath(topic),
	body: changes,
	hark: { name: "topic config", args: [topic], options: settingOptions(changes) },
});

/** @param {string} topic @param {Api.Settings} changes @returns {Call<Api.Preview>} */
export const previewSettings = (topic, changes) => ({
	method: "POST",
	path: `${topicPath(topic)}/preview`,
	body: changes,
	hark: { name: "topic config", args: [topic], options: { ...settingOptions(changes), "dry-run": true } },
});

/** @param {string} topic @param {Api.Mode} mode @param {number} [partitions] @returns {Call} */
export const switchMode = (topic, mode, partitions) => ({
	method: "POST",
	path: `${topicPath(topic)}/mode`,
	body: { mode, partitions },
	hark: { name: "topic mode", args: [topic, mode], options: { partitions } },
});

/** @param {string} topic @returns {Call} */
export const deleteTopic = (topic) => ({
	method: "DELETE",
	path: topicPath(topic),
	hark: { name: "topic delete", args: [topic] },
});

/** @param {string} topic @returns {Call<Api.Emptied>} */
export const emptyTopic = (topic) => ({
	method: "POST",
	path: `${topicPath(topic)}/empty`,
	hark: { name: "topic empty", args: [topic] },
});

/** @param {string} topic @param {number} node @param {"subscribe" | "unsubscribe"} verb @returns {Call} */
export const changeSubscription = (topic, node, verb) => ({
	method: "POST",
	path: verb,
	body: { topic, node },
	hark: { name: verb, args: [topic], options: { node: nodeArgument(node) } },
});

/** Turns settings into command-line options. Null restores a default. @param {Record<string, Scalar>} settings */
function settingOptions(settings) {
	return Object.fromEntries(
		Object.entries(settings).map(([name, value]) => {
			const units = name.endsWith("_ms") ? DURATIONS : name.endsWith("_bytes") ? SIZES : null;
			const text = value === null ? "default" : units && typeof value === "number" ? exact(value, units) : value;
			return [name.replace(/_ms$/, "").replaceAll("_", "-"), text];
		}),
	);
}
