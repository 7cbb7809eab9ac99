// The login, and the heartbeat that notices when the login expires or the node stops responding.
//
// A password is traded for a token that expires, and only tokens are stored, in sessionStorage. Creating a token needs a
// majority of the voters; until that succeeds, the password stays in memory. A new tab asks the open ones
// for their token.

import { toBase64, utf8 } from "../text/bytes.js";
import { addToken, listUsers, revokeToken, whoami } from "./calls/access.js";
import { ApiError, NODE_URL, authorization, send, sessionFailures } from "./http.js";
import { Store } from "./store.js";

/**
 * @typedef {object} Session
 * @property {Api.Whoami} [identity] The last identity that the node confirmed.
 * @property {"required" | "expired" | "optional"} [form] The reason why the login form is open.
 * @property {{since: number, reason: string}} [outage]
 */

const STORAGE_KEY = `hark-token ${NODE_URL}`;
export const TOKEN_PREFIX = "console-";
const TOKEN_LIFETIME_MS = 8 * 3600_000;
const HEARTBEAT_MS = 3000;
const TRADE_RETRY_MS = 10_000;
/** A frozen tab replies when it wakes, which may be after a logout. Such late replies are ignored. */
const TAB_REPLY_MS_MAX = 10_000;

/**
 * @typedef {{kind: "request", id: number} | {kind: "reply", id: number, stored: string} | {kind: "logout", token?: string}} TabMessage
 *   `token` is the name of a token that the sender revokes.
 */

export const session = new Store(/** @type {Session} */ ({}));

/** The name of the token that the console created. Unset for a token that the user entered. @type {string | undefined} */
let ownToken;
let clockOffsetMs = 0;
let isChecking = false;
/** Reaches the other tabs of this node's console. @type {BroadcastChannel | undefined} */
let tabs;

/** Returns the cluster's time. The browser's clock may be wrong. */
export const now = () => Date.now() + clockOffsetMs;

/** @param {string} user @param {string} password */
export const basic = (user, password) => `Basic ${toBase64(utf8(`${user}:${password}`))}`;

/** Returns true if the user logged in with a token, and not with a password. */
export const enteredToken = () => Boolean(authorization.value?.startsWith("Bearer") && !ownToken);

export const askForLogin = () => session.set({ ...session.value, form: "optional" });

export function startSession() {
	const stored = JSON.parse(storage()?.getItem(STORAGE_KEY) ?? "null");
	if (stored) adopt(stored.login, stored.name);
	joinTabs();
	sessionFailures.subscribe(check);
	document.addEventListener("visibilitychange", check);
	setInterval(check, HEARTBEAT_MS);
	void check();
}

/** Logs in with a password, or with a token if `user` is null. @param {string | null} user @param {string} secret */
export async function logIn(user, secret) {
	const login = user === null ? `Bearer ${secret}` : basic(user, secret);
	const identity = await send(whoami(), { login });
	adopt(login);
	if (user !== null && identity.user) {
		const name = TOKEN_PREFIX + crypto.getRandomValues(new Uint32Array(1))[0]?.toString(16);
		// Without a majority the trade takes long, and the console is needed most.
		await Promise.race([trade(identity.user, name, login), new Promise((resolve) => setTimeout(resolve, 1500))]);
	}
	confirm(identity);
}

/** Logs out in all tabs. Otherwise this one would get the login back from another. */
export function logOut() {
	postToTabs({ kind: "logout", token: ownToken });
	return endLogin();
}

/** Shares the stored token with new tabs, and asks for one if this tab has none. */
function joinTabs() {
	const [id, started] = [Math.random(), Date.now()];
	tabs = new BroadcastChannel(STORAGE_KEY);
	tabs.onmessage = (/** @type {MessageEvent<TabMessage>} */ { data }) => {
		if (data.kind === "request") {
			const stored = storage()?.getItem(STORAGE_KEY);
			if (stored) postToTabs({ kind: "reply", id: data.id, stored });
		} else if (data.kind === "logout") {
			if (data.token === ownToken) ownToken = undefined;
			if (authorization.value) void endLogin();
		} else if (data.id === id && !authorization.value && Date.now() - started < TAB_REPLY_MS_MAX) {
			const { login, name } = JSON.parse(data.stored);
			adopt(login, name);
			session.set({});
			void check();
		}
	};
	if (!authorization.value) postToTabs({ kind: "request", id });
}

/** @param {TabMessage} message */
const postToTabs = (message) => tabs?.postMessage(message);

/** Revokes the console's own token and reloads the page, so that nothing of the user's stays in memory. */
async function endLogin() {
	const user = session.value.identity?.user;
	storage()?.removeItem(STORAGE_KEY);
	// If this fails, the token is still forgotten, and expires.
	if (user && ownToken) await send(revokeToken(user, ownToken), { timeoutMs: 3000 }).catch(() => {});
	location.reload();
}

async function check() {
	const { form, identity, outage } = session.value;
	if (isChecking || form || (document.hidden && identity)) return;
	const login = authorization.value;
	isChecking = true;
	try {
		const confirmed = await send(whoami(), { login, timeoutMs: 5000 });
		if (login === authorization.value && !session.value.form) confirm(confirmed);
	} catch (error) {
		if (!(error instanceof ApiError) || login !== authorization.value) return;
		if (error.status === 401) {
			adopt(null);
			session.set({ identity, form: login ? "expired" : "required" });
		} else {
			session.set({ ...session.value, outage: { since: outage?.since ?? Date.now(), reason: error.message } });
		}
	} finally {
		isChecking = false;
		if (login !== authorization.value) void check();
	}
}

/** @param {Api.Whoami} identity */
function confirm(identity) {
	clockOffsetMs = identity.time - Date.now();
	session.set({ identity });
}

/** Uses `login` from now on. @param {string | null} login @param {string} [name] */
function adopt(login, name) {
	ownToken = name;
	authorization.set(login);
	if (login?.startsWith("Bearer")) storage()?.setItem(STORAGE_KEY, JSON.stringify({ login, name }));
	else storage()?.removeItem(STORAGE_KEY);
}

/** Replaces a password by a token, and removes expired ones. @param {string} user @param {string} name @param {string} login */
async function trade(user, name, login) {
	if (login !== authorization.value) return;
	try {
		const { users } = await send(listUsers(), { login });
		for (const token of users.find((it) => it.name === user)?.tokens ?? []) {
			const isExpired = token.name.startsWith(TOKEN_PREFIX) && (token.expires ?? Infinity) < now();
			// An earlier attempt may have succeeded without its response arriving.
			if (isExpired || token.name === name) await send(revokeToken(user, token.name), { login });
		}
		const { token } = await send(addToken(user, name, TOKEN_LIFETIME_MS), { login });
		if (login === authorization.value) adopt(`Bearer ${token}`, name);
	} catch (error) {
		if (error instanceof ApiError && error.isTransient) setTimeout(trade, TRADE_RETRY_MS, user, name, login);
	}
}

/** Returns sessionStorage, unless the browser's settings block it. */
function storage() {
	try {
		return sessionStorage;
	} catch {
		return undefined;
	}
}
