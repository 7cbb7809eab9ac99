// State that lives outside the components.

import { useLayoutEffect, useReducer } from "../vendor/hooks.js";

/** @template T */
export class Store {
	/** @type {Set<() => void>} */
	#listeners = new Set();

	/** @param {T} value */
	constructor(value) {
		this.value = value;
	}

	/** @param {T} value */
	set(value) {
		if (value === this.value) return;
		this.value = value;
		for (const listener of [...this.#listeners]) listener();
	}

	/** Returns a function that ends the subscription. @param {() => void} listener */
	subscribe(listener) {
		this.#listeners.add(listener);
		return () => void this.#listeners.delete(listener);
	}
}

/** Returns the store's value, and renders again when it changes. @template T @param {Store<T>} store */
export function useStore(store) {
	const [, update] = useReducer((/** @type {number} */ renders) => renders + 1, 0);
	useLayoutEffect(() => store.subscribe(() => update(null)), [store]);
	return store.value;
}
