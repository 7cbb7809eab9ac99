// The table of users, and the forms that change them.

import { addUser, deleteUser, setAdmin, setPassword } from "../../api/calls/access.js";
import { logIn } from "../../api/session.js";
import { href } from "../../app/router.js";
import { InputError, count } from "../../text/units.js";
import { Button } from "../../ui/button.js";
import { openDialog } from "../../ui/dialog.js";
import { badge, box, empty, link, muted, notice, plain } from "../../ui/elements.js";
import { Checkbox, Input, useFields } from "../../ui/fields.js";
import { form, required } from "../../ui/form.js";
import { table } from "../../ui/table.js";
import { useState } from "../../vendor/hooks.js";
import { h } from "../../vendor/preact.js";

/** @param {Api.User[]} users @param {import("./page.js").Viewer} viewer */
export function userTable(users, { identity, denied, matches }) {
	/** @param {Api.User} user */
	function actions({ name, admin }) {
		const isOwn = name === identity.user;
		/** @param {string} verb @param {string} title @param {string | undefined} reason @param {Child} content */
		const button = (verb, title, reason, content) =>
			h(
				Button,
				{
					kind: "quiet",
					label: `${verb}: ${name}`,
					denied: reason,
					onClick: () => openDialog([title, plain(name)], content),
				},
				verb,
			);
		const role = admin ? "Demote" : "Promote";
		return box(
			"buttons end",
			button("Set password", "Set the password of ", isOwn ? undefined : denied, h(ChangePassword, { name, isOwn })),
			button(role, `${role} `, denied, roleChange(name, !admin, isOwn)),
			button("Delete", "Delete ", denied, deletion(name, users.length === 1, isOwn)),
		);
	}
	return table({
		label: "Users",
		rows: users.filter((user) => matches(user.name)),
		empty: users.length
			? empty("search", "No user matches", "Change the filter to see other users.")
			: empty("people", "No users to show", "A user logs in with a password, a token or a certificate."),
		keyOf: (it) => it.name,
		columns: [
			["Name", (it) => [plain(it.name), it.name === identity.user && muted(" (you)")], "wide name"],
			[
				"Rights",
				(it) =>
					it.admin ? badge("plain", "administrator") : link(href(["access", "rules"], { q: it.name }), "by rules"),
			],
			["Password", (it) => (it.has_password ? "set" : muted("none")), "minor"],
			["Tokens", (it) => count(it.tokens.length), "number minor"],
			["Actions", actions, "actions"],
		],
	});
}

/** Returns two password fields, and a function that returns the password if both agree. @param {string} [hint] @returns {[Child, () => string]} */
function usePassword(hint) {
	const [{ first, second }, bind] = useFields({ first: "", second: "" });
	const secret = /** @type {const} */ ({ type: "password", autocomplete: "new-password" });
	const fields = [
		box(
			"row",
			h(Input, { label: "New password", hint, ...secret, ...bind("first") }),
			h(Input, { label: "Repeat the password", ...secret, ...bind("second") }),
		),
		!isSecureContext &&
			notice("warn", "This connection is not encrypted.", "Others on the network can read the password."),
	];
	function read() {
		if (first !== second) throw new InputError("The passwords differ.");
		return first;
	}
	return [fields, read];
}

/** @param {{identity: Api.Whoami}} props */
export function AddUser({ identity }) {
	const isFirst = identity.login === "off";
	const [name, setName] = useState("");
	const [isAdmin, setIsAdmin] = useState(isFirst);
	const [fields, password] = usePassword(isFirst ? undefined : "Leave it empty for a user with only tokens.");
	function call() {
		if (isFirst && name.trim() && !password()) throw new InputError("The first user needs a password.");
		return addUser(required(name, "a name"), password() || undefined, isAdmin);
	}
	const onDone = () => isFirst && logIn(name.trim(), password());
	return form(
		{ verb: "Add user", call, done: `Added ${name.trim()}`, onDone },
		isFirst &&
			notice(
				"warn",
				"The first user closes the cluster.",
				"This user is an administrator. Clients without a login are refused from now on, unless rules allow anonymous clients.",
			),
		h(Input, { label: "Name", value: name, onValue: setName }),
		fields,
		!isFirst && h(Checkbox, { label: "Administrator, with all rights", value: isAdmin, onValue: setIsAdmin }),
	);
}

/** @param {{name: string, isOwn: boolean}} props */
function ChangePassword({ name, isOwn }) {
	const [fields, password] = usePassword("The user's tokens stay valid.");
	function call() {
		if (!password()) throw new InputError("Enter a password.");
		return setPassword(name, password());
	}
	return form({ verb: "Set password", call, done: "Changed the password", needsPassword: isOwn }, fields);
}

const ownAccount = () => notice("warn", "This is your own account.", "You may not be able to undo this.");

/** @param {string} name @param {boolean} admin @param {boolean} isOwn */
const roleChange = (name, admin, isOwn) =>
	form(
		{
			verb: admin ? "Promote user" : "Demote user",
			call: () => setAdmin(name, admin),
			done: `Changed the rights of ${name}`,
		},
		h(
			"p",
			null,
			admin
				? "An administrator may do everything, whatever the rules say."
				: "The user keeps only the rights that rules give.",
		),
		isOwn && ownAccount(),
	);

/** @param {string} name @param {boolean} isLast @param {boolean} isOwn */
const deletion = (name, isLast, isOwn) =>
	form(
		{
			verb: "Delete user",
			call: () => deleteUser(name, isLast),
			done: `Deleted ${name}`,
			isDangerous: true,
			typedName: name,
		},
		h("p", null, "This also deletes the user's tokens and rules."),
		isOwn && ownAccount(),
		isLast &&
			notice("warn", "This is the last user.", "Without users, everyone who can reach the cluster may do everything."),
	);
