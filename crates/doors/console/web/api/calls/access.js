// The calls for users, tokens and rules.

import { DURATIONS, exact } from "../../text/units.js";

/** @param {string} user */
const userPath = (user) => `admin/users/${encodeURIComponent(user)}`;

/** @returns {Call<Api.Whoami>} */
export const whoami = () => ({ method: "GET", path: "whoami", hark: { name: "status" } });

/** @returns {Call<Api.Users>} */
export const listUsers = () => ({ method: "GET", path: "admin/users", hark: { name: "user list" } });

/** @param {string} name @param {string | undefined} password @param {boolean} admin @returns {Call} */
export const addUser = (name, password, admin) => ({
	method: "POST",
	path: "admin/users",
	body: { name, password, admin },
	hark: { name: "user add", args: [name], options: { admin, "no-password": password === undefined } },
});

/** @param {string} user @param {string} password @returns {Call} */
export const setPassword = (user, password) => ({
	method: "PATCH",
	path: userPath(user),
	body: { password },
	hark: { name: "user password", args: [user] },
});

/** @param {string} user @param {boolean} admin @returns {Call} */
export const setAdmin = (user, admin) => ({
	method: "PATCH",
	path: userPath(user),
	body: { admin },
	hark: { name: admin ? "user promote" : "user demote", args: [user] },
});

/** @param {string} user @param {boolean} last @returns {Call} */
export const deleteUser = (user, last) => ({
	method: "DELETE",
	path: userPath(user),
	query: { last: last || undefined },
	hark: { name: "user delete", args: [user], options: { last } },
});

/** @param {string} user @param {string} name @param {number | null} lifetimeMs @returns {Call<Api.Token>} */
export const addToken = (user, name, lifetimeMs) => ({
	method: "POST",
	path: `${userPath(user)}/tokens`,
	body: { name, expires_in_ms: lifetimeMs },
	hark: {
		name: "token add",
		args: [name],
		options: { for: user, expires: lifetimeMs === null ? "never" : exact(lifetimeMs, DURATIONS) },
	},
});

/** @param {string} user @param {string} name @returns {Call} */
export const revokeToken = (user, name) => ({
	method: "DELETE",
	path: `${userPath(user)}/tokens`,
	query: { name },
	hark: { name: "token revoke", args: [name], options: { for: user } },
});

/** @returns {Call<Api.Rules>} */
export const listRules = () => ({ method: "GET", path: "admin/acls", hark: { name: "acl list" } });

/** @param {Api.Rule} rule @returns {Call} */
export const addRule = (rule) => ({
	method: "POST",
	path: "admin/acls",
	body: rule,
	hark: ruleCommand(rule.effect ?? "allow", rule),
});

/** @param {Api.Rule} rule @returns {Call} */
export const removeRule = (rule) => ({
	method: "DELETE",
	path: "admin/acls",
	query: rule,
	hark: ruleCommand("remove", rule),
});

/** @param {string} verb @param {Api.Rule} rule @returns {Command} */
function ruleCommand(verb, { principal, operation, resource, name }) {
	const args = [principal, operation];
	return resource === "topic"
		? { name: `acl ${verb}`, args: [...args, name ?? ""] }
		: { name: `acl ${verb}`, args, options: { [resource]: name ?? true } };
}
