// The table of tokens, and the forms that create and revoke them.

import { addToken, revokeToken } from "../../api/calls/access.js";
import { TOKEN_PREFIX, now } from "../../api/session.js";
import { localTime } from "../../text/time.js";
import { duration, parseDuration } from "../../text/units.js";
import { Button, CopyButton } from "../../ui/button.js";
import { openDialog } from "../../ui/dialog.js";
import { age, badge, box, empty, notice, plain } from "../../ui/elements.js";
import { Input, Select, useFields } from "../../ui/fields.js";
import { form, required } from "../../ui/form.js";
import { table } from "../../ui/table.js";
import { h } from "../../vendor/preact.js";

/** @typedef {import("./page.js").Viewer} Viewer */

/** @param {Api.User[]} users @param {Viewer} viewer */
export function tokenTable(users, { identity, denied, matches }) {
	const tokens = users.flatMap(({ name: user, tokens: own }) => own.map((token) => ({ ...token, user })));
	/** @param {{user: string, name: string}} token */
	function revoke({ user, name }) {
		const content = form(
			{ verb: "Revoke token", call: () => revokeToken(user, name), done: `Revoked ${name}`, isDangerous: true },
			h("p", null, "Clients that use this token are refused from now on."),
			user === identity.user &&
				name.startsWith(TOKEN_PREFIX) &&
				notice("warn", "This ends one of your console sessions.", "It may be this one."),
		);
		const onClick = () => openDialog(["Revoke ", plain(name)], content);
		return h(
			Button,
			{ kind: "quiet", label: `Revoke: ${name}`, denied: user === identity.user ? undefined : denied, onClick },
			"Revoke",
		);
	}
	return table({
		label: "Tokens",
		rows: tokens.filter((token) => matches(token.name, token.user)),
		empty: empty(
			"key",
			"No tokens to show",
			"A token lets a program log in with its user's rights, and can be revoked on its own.",
		),
		keyOf: (it) => JSON.stringify([it.user, it.name]),
		columns: [
			["Name", (it) => plain(it.name), "wide name"],
			["User", (it) => plain(it.user), "key"],
			["Created", (it) => age(it.created, " ago"), "number minor"],
			["Expires", (it) => expiry(it.expires), "number"],
			["Actions", revoke, "actions"],
		],
	});
}

/** @param {number | null} ms */
function expiry(ms) {
	if (ms === null) return "never";
	return ms <= now() ? badge("warn", "expired") : h("span", { title: localTime(ms) }, `in ${duration(ms - now())}`);
}

/** @param {{users: Api.User[], viewer: Viewer}} props */
export function AddToken({ users, viewer: { identity, denied } }) {
	const names = users.map((it) => it.name).filter((it) => !denied || it === identity.user);
	const [{ name, user, lifetime }, bind] = useFields({
		name: "",
		user: identity.user ?? names[0] ?? "",
		lifetime: "90d",
	});
	function call() {
		const text = required(lifetime, "a lifetime");
		return addToken(
			user,
			required(name, "a name"),
			/^never$/i.test(text) ? null : (parseDuration(text, "Lifetime") ?? null),
		);
	}
	return form(
		{
			verb: "Create token",
			call,
			onDone: ({ token = "" }) => openDialog("Your new token", secret(token)),
			needsPassword: user === identity.user,
		},
		h(Input, { label: "Name", hint: "What the token is for.", ...bind("name") }),
		box(
			"row",
			h(Select, { label: "User", options: Object.fromEntries(names.map((it) => [it, it])), ...bind("user") }),
			h(Input, { label: "Lifetime", hint: "Such as 12h, 90d or never.", ...bind("lifetime") }),
		),
	);
}

/** @param {string} token */
const secret = (token) =>
	box(
		"stack",
		notice("warn", "Copy it now.", "The cluster stores only a hash, so the token cannot be shown again."),
		box(
			"commands",
			box(
				"command",
				h("pre", { role: "group", "aria-label": "Token" }, token),
				h(CopyButton, { text: token, what: "token" }),
			),
		),
	);
