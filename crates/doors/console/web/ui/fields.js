// Form controls with their labels. Each takes a `value` and reports changes to `onValue`.

import { useEffect, useId, useRef, useState } from "../vendor/hooks.js";
import { h } from "../vendor/preact.js";
import { box } from "./elements.js";

const TYPING_PAUSE_MS = 250;

/**
 * @typedef {{label: string, value: string, onValue: (value: string) => void, hint?: Child, isBare?: boolean}} Field
 *   A bare field shows no label.
 * @typedef {Field & {options: Record<string, string>}} Choice
 * @typedef {{type?: "password" | "search", placeholder?: string, required?: boolean, readOnly?: boolean,
 *   autofocus?: boolean, autocomplete?: string, list?: string, rows?: number}} Attributes
 */

/**
 * Holds the texts of a form. `bind` returns the properties of one field.
 * @template {Record<string, string>} T @param {T} initial
 * @returns {[values: T, bind: (name: keyof T) => Pick<Field, "value" | "onValue">]}
 */
export function useFields(initial) {
	const [values, setValues] = useState(initial);
	return [
		values,
		(name) => ({ value: values[name] ?? "", onValue: (value) => setValues((old) => ({ ...old, [name]: value })) }),
	];
}

/** @param {Field} field @param {string} tag @param {object} attributes @param {Child} [content] */
function useLabelled({ label, value, onValue, hint, isBare }, tag, attributes, content) {
	const id = useId();
	/** @param {Event} event */
	const onInput = (event) => onValue(/** @type {HTMLInputElement} */ (event.target).value);
	return box(
		"field",
		h("label", { for: id, class: isBare ? "unseen" : "" }, label),
		h(tag, { id, value, onInput, "aria-describedby": hint ? `${id}-hint` : undefined, ...attributes }, content),
		hint && h("small", { id: `${id}-hint` }, hint),
	);
}

/** With `rows`, the field takes several lines. @param {Field & Attributes} props */
export function Input({ label, value, onValue, hint, isBare, ...attributes }) {
	const verbatim = { autocomplete: "off", autocapitalize: "off", spellcheck: false };
	const tag = attributes.rows ? "textarea" : "input";
	return useLabelled({ label, value, onValue, hint, isBare }, tag, { ...verbatim, ...attributes });
}

/** A field that reports its text when the typing pauses. @param {Field & Attributes} props */
export function Filter(props) {
	const [typed, setTyped] = useState(props.value);
	const reported = useRef(props.value);
	useEffect(() => {
		// Only a change from outside, such as the Back button, may replace what is being typed.
		if (props.value !== reported.current) setTyped((reported.current = props.value));
	}, [props.value]);
	useEffect(() => {
		if (typed === reported.current) return;
		const timer = setTimeout(() => props.onValue((reported.current = typed)), TYPING_PAUSE_MS);
		return () => clearTimeout(timer);
	}, [typed]);
	return h(Input, {
		type: "search",
		isBare: true,
		placeholder: props.label,
		...props,
		value: typed,
		onValue: setTyped,
	});
}

/** @param {Choice & {disabled?: boolean}} props */
export function Select({ options, disabled, ...field }) {
	const entries = Object.entries(options).sort(([a], [b]) => Number(b === "") - Number(a === ""));
	const choices = entries.map(([value, text]) => h("option", { value }, text));
	return useLabelled(field, "select", { disabled }, choices);
}

/** Radio buttons in one row. @param {Choice} props */
export function Segments({ label, options, value, onValue }) {
	const name = useId();
	const buttons = Object.entries(options).map(([option, text]) =>
		h(
			"label",
			null,
			h("input", { type: "radio", name, checked: option === value, onChange: () => onValue(option) }),
			text,
		),
	);
	return h("div", { class: "segments", role: "radiogroup", "aria-label": label }, buttons);
}

/** @param {{label: string, value: boolean, onValue: (value: boolean) => void, isBare?: boolean}} props */
export const Checkbox = ({ label, value, onValue, isBare }) =>
	h(
		"label",
		{ class: "checkbox" },
		h("input", {
			type: "checkbox",
			checked: value,
			"aria-label": isBare ? label : undefined,
			onChange: () => onValue(!value),
		}),
		!isBare && label,
	);
