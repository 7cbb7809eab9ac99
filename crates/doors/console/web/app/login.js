// The login form. It covers the view and does not replace it, so that an expired login loses no input.

import { logIn, session } from "../api/session.js";
import { InputError } from "../text/units.js";
import { Button } from "../ui/button.js";
import { useModal } from "../ui/dialog.js";
import { box, notice } from "../ui/elements.js";
import { Checkbox, Input, Segments, useFields } from "../ui/fields.js";
import { useSubmit } from "../ui/form.js";
import { useState } from "../vendor/hooks.js";
import { h } from "../vendor/preact.js";
import { brand } from "./navigation.js";

/** @param {{reason: "required" | "expired" | "optional"}} props */
export function Login({ reason }) {
	const [{ method, user, password, token }, bind] = useFields({
		method: "password",
		user: session.value.identity?.user ?? "",
		password: "",
		token: "",
	});
	const [trustsNetwork, setTrustsNetwork] = useState(isSecureContext);
	const { onSubmit, isBusy, failure } = useSubmit(async () => {
		if (!trustsNetwork) throw new InputError("Use HTTPS, or confirm that you trust this network.");
		if (method === "password") return logIn(user.trim(), password);
		if (!/^[!-~]+$/.test(token.trim())) throw new InputError("A token is one word of ASCII characters.");
		return logIn(null, token.trim());
	});
	const cancel = () => session.set({ ...session.value, form: undefined });
	const modal = useModal(reason === "optional" ? cancel : undefined);
	const secret = /** @type {const} */ ({ type: "password", required: true });
	return h(
		"dialog",
		{ class: "login", "aria-label": "Log in", ...modal },
		h(
			"form",
			{ class: "card stack", onSubmit },
			brand(),
			h("h1", null, "Log in"),
			reason === "expired" && notice("warn", "Your login has expired.", "Log in to continue where you were."),
			h(Segments, { label: "Log in with", options: { password: "Password", token: "Token" }, ...bind("method") }),
			method === "password"
				? [
						h(Input, { label: "User", required: true, autofocus: true, autocomplete: "username", ...bind("user") }),
						h(Input, { label: "Password", ...secret, autocomplete: "current-password", ...bind("password") }),
					]
				: h(Input, {
						label: "Token",
						...secret,
						hint: "Kept until the console's last tab is closed.",
						...bind("token"),
					}),
			!isSecureContext && [
				notice("warn", "This connection is not encrypted.", "Others on the network can read what you enter."),
				h(Checkbox, { label: "I trust this network", value: trustsNetwork, onValue: setTrustsNetwork }),
			],
			failure,
			box(
				"buttons",
				h(Button, { kind: "primary", isSubmit: true, isBusy }, "Log in"),
				reason === "optional" && h(Button, { onClick: cancel }, "Cancel"),
			),
		),
	);
}
