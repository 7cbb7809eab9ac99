// Light or dark colours. This choice is the only thing that the console keeps in lasting storage.

import { Store } from "../api/store.js";

const STORAGE_KEY = "hark-theme";

/** One of "auto", "light" and "dark". */
export const theme = new Store("auto");

theme.subscribe(() => (document.documentElement.dataset.theme = theme.value));
try {
	theme.set(localStorage.getItem(STORAGE_KEY) ?? "auto");
	theme.subscribe(() => localStorage.setItem(STORAGE_KEY, theme.value));
} catch {
	// The browser's settings block storage, so the choice lasts until the next reload.
}
