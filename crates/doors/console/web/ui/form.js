// A form that sends one call, and shows the commands that do the same.

import { ApiError, send } from "../api/http.js";
import { revision } from "../api/query.js";
import { basic, session } from "../api/session.js";
import { InputError } from "../text/units.js";
import { useState } from "../vendor/hooks.js";
import { h } from "../vendor/preact.js";
import { Button } from "./button.js";
import { Commands } from "./commands.js";
import { closeDialog } from "./dialog.js";
import { box, muted, notice, sentence } from "./elements.js";
import { Input } from "./fields.js";
import { toast } from "./toasts.js";

/**
 * @template T
 * @typedef {object} Action
 * @property {string} verb The text of the button.
 * @property {() => Call<T>} call Throws an `InputError` while the input is wrong.
 * @property {() => Promise<void>} [check] Throws an `InputError` to prevent the call.
 * @property {typeof send<T>} [transport] Sends the call, if that takes several requests.
 * @property {string} [done] The confirmation.
 * @property {(response: T) => unknown} [onDone]
 * @property {string} [denied] The reason why the user may not do this.
 * @property {boolean} [isDangerous]
 * @property {string} [typedName] A name that the user must type to confirm.
 * @property {boolean} [needsPassword] A token cannot change its own user's password or create tokens for that user.
 */

/** @template T @param {Action<T>} action @param {Child[]} fields */
export const form = (action, ...fields) => h(Form, /** @type {Action<unknown>} */ (action), ...fields);

/** @param {Action<unknown> & {children?: Child}} props */
function Form({ verb, call, check, transport = send, done, onDone, children, ...guards }) {
	const { denied, isDangerous, typedName, needsPassword } = guards;
	const [typed, setTyped] = useState("");
	const [password, setPassword] = useState("");
	const { onSubmit, isBusy, failure } = useSubmit(async () => {
		if (typedName !== undefined && typed.trim() !== typedName.trim()) throw new InputError("The name does not match.");
		const login = needsPassword ? basic(session.value.identity?.user ?? "", password) : undefined;
		const request = call();
		await check?.();
		const response = await transport(request, { login, onWarning: (text) => toast("warn", text) });
		closeDialog();
		if (done) toast("good", done);
		await onDone?.(response);
		revision.set(revision.value + 1);
	});
	let commands;
	try {
		commands = h(Commands, { call: call(), needsPassword });
	} catch (error) {
		if (!(error instanceof InputError)) throw error;
		commands = box("commands", h("p", null, muted(sentence(error.message))));
	}
	const current = /** @type {const} */ ({ type: "password", autocomplete: "current-password", required: true });
	return h(
		"form",
		{ class: "stack", onSubmit },
		children,
		typedName !== undefined && h(Input, { label: "Type the name to confirm", value: typed, onValue: setTyped }),
		needsPassword && h(Input, { label: "Your current password", value: password, onValue: setPassword, ...current }),
		failure,
		box(
			"buttons",
			h(Button, { kind: isDangerous ? "danger" : "primary", isSubmit: true, isBusy, denied }, verb),
			denied && muted(denied),
		),
		commands,
	);
}

/** Runs `action` when a form is submitted. `failure` shows why it did not succeed. @param {() => Promise<unknown>} action */
export function useSubmit(action) {
	const [{ isBusy, error }, setState] = useState(/** @type {{isBusy?: boolean, error?: Error}} */ ({}));
	/** @param {Event} event */
	async function onSubmit(event) {
		event.preventDefault();
		if (isBusy) return;
		setState({ isBusy: true });
		try {
			await action();
			setState({});
		} catch (thrown) {
			setState({ error: /** @type {Error} */ (thrown) });
			if (!(thrown instanceof ApiError || thrown instanceof InputError)) throw thrown;
		}
	}
	const isUnknown = error instanceof ApiError && error.status === 0;
	const failure = error && notice("bad", sentence(error.message), isUnknown && "The request may have taken effect.");
	return { onSubmit, isBusy, failure };
}

/** Returns `text` without surrounding spaces. @param {string} text @param {string} what */
export function required(text, what) {
	if (!text.trim()) throw new InputError(`Enter ${what}.`);
	return text.trim();
}
