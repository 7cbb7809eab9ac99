// The quotas of users, the forms that change them, and the use of this node's budgets.

import { quotaUsage, removeQuota, setQuota } from "../../api/calls/quotas.js";
import { useQuery } from "../../api/query.js";
import { REFRESH_MS } from "../../app/context.js";
import { count, duration, parseCount, parseDuration, parseSize, size } from "../../text/units.js";
import { Button } from "../../ui/button.js";
import { openDialog } from "../../ui/dialog.js";
import { badge, box, empty, muted, plain } from "../../ui/elements.js";
import { Input, Select, useFields } from "../../ui/fields.js";
import { form, required } from "../../ui/form.js";
import { loaded } from "../../ui/page.js";
import { table } from "../../ui/table.js";
import { h } from "../../vendor/preact.js";

/** @type {Record<keyof Api.QuotaValues, string>} */
const QUOTAS = {
	connections: "connections",
	readers: "streams and waiting polls",
	sessions: "MQTT sessions",
	subscriptions: "MQTT subscriptions",
	retained_names: "retained names",
	groups: "groups",
	queues: "queues",
	transactional_ids: "transactional ids",
	topics: "topics",
	transaction_timeout_ms: "transaction timeout",
	bytes_in_per_second: "bytes in per second",
	bytes_out_per_second: "bytes out per second",
};

/** @param {string} quota */
const labelOf = (quota) => QUOTAS[/** @type {keyof Api.QuotaValues} */ (quota)] ?? quota;

/** @param {string} quota */
function unitOf(quota) {
	if (quota.startsWith("bytes_")) return { parse: parseSize, show: size, example: "1MB" };
	if (quota.endsWith("_ms")) return { parse: parseDuration, show: duration, example: "60s" };
	return { parse: parseCount, show: count, example: "100" };
}

/** @param {Api.Quotas["quotas"]} quotas @param {import("./page.js").Viewer} viewer */
export function quotaTable(quotas, { denied, matches }) {
	const rows = quotas
		.filter(({ user }) => matches(user))
		.flatMap(({ user, limits }) =>
			Object.entries(limits).map(([quota, limit]) => ({ user, quota, limit: limit ?? -1 })),
		);
	/** @param {{user: string, quota: string}} row */
	function remove({ user, quota }) {
		const content = form(
			{ verb: "Remove quota", call: () => removeQuota(user, quota), done: "Removed the quota", isDangerous: true },
			h("p", null, `The quota for ${labelOf(quota)} of `, plain(user)),
		);
		return h(Button, { kind: "quiet", denied, onClick: () => openDialog("Remove this quota", content) }, "Remove");
	}
	return table({
		label: "Quotas",
		rows,
		empty: empty("key", "No quotas to show", "Even without one, no user can take the last part of a budget."),
		keyOf: (it) => JSON.stringify([it.user, it.quota]),
		columns: [
			["User", (it) => [plain(it.user), it.user === "*" && muted(" (default)")], "key name"],
			["Quota", (it) => labelOf(it.quota)],
			["Limit", (it) => (it.limit < 0 ? "unlimited" : unitOf(it.quota).show(it.limit)), "wide"],
			["Actions", remove, "actions"],
		],
	});
}

export function SetQuota() {
	const [values, bind] = useFields({ user: "", quota: "connections", limit: "" });
	const { parse, example } = unitOf(values.quota);
	function call() {
		const [user, text] = [required(values.user, "a user"), required(values.limit, "a limit")];
		return setQuota(user, values.quota, text === "unlimited" ? -1 : (parse(text, "The limit") ?? 0));
	}
	return form(
		{ verb: "Set quota", call, done: "Set the quota" },
		h(Input, { label: "Who", hint: "A user, * for the default, or anonymous.", ...bind("user") }),
		h(Select, { label: "Quota", options: QUOTAS, ...bind("quota") }),
		h(Input, { label: "Limit", hint: `For example ${example}, or unlimited.`, ...bind("limit") }),
	);
}

/** @param {{viewer: import("./page.js").Viewer}} props */
export function Usage({ viewer }) {
	const usage = useQuery(quotaUsage(), 2 * REFRESH_MS);
	return loaded(usage, ({ budgets, users }) => [
		box("card", budgetTable(budgets)),
		box("card", userTable(users.filter(({ user }) => viewer.matches(user)))),
	]);
}

/** @param {Api.QuotaUsage["budgets"]} budgets */
function budgetTable(budgets) {
	/** @param {{in_bytes: boolean}} budget @param {number} value */
	const amount = (budget, value) => (budget.in_bytes ? size(value) : count(value));
	return table({
		label: "Budgets of this node",
		rows: budgets,
		empty: null,
		keyOf: (it) => it.name,
		columns: [
			["Budget of this node", (it) => [it.name.replace("_", " "), " ", it.full && badge("bad", "full")], "key name"],
			["Used", (it) => `${amount(it, it.used)} of ${amount(it, it.capacity)}`],
			[
				"Largest user",
				(it) => (it.largest_user ? [plain(it.largest_user), muted(` (${amount(it, it.largest_used)})`)] : "–"),
				"wide",
			],
		],
	});
}

/** @param {Api.QuotaUsage["users"]} users */
function userTable(users) {
	/** @param {Api.QuotaValues} held */
	const listed = (held) => Object.entries(held).map(([quota, number]) => `${labelOf(quota)}: ${count(number)}`);
	return table({
		label: "Largest users on this node",
		rows: users,
		empty: empty("key", "No users to show", "Users appear here while they hold something on this node."),
		keyOf: (it) => it.user,
		columns: [
			["User", (it) => plain(it.user), "key name"],
			["Holds", (it) => listed(it.held).join(", "), "wide"],
			["Memory", (it) => size(it.memory_bytes)],
		],
	});
}
