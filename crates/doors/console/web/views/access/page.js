// Users, tokens, rules and quotas.

import { listRules, listUsers } from "../../api/calls/access.js";
import { listQuotas } from "../../api/calls/quotas.js";
import { useQuery } from "../../api/query.js";
import { useStore } from "../../api/store.js";
import { REFRESH_MS, denial, useShared } from "../../app/context.js";
import { replaceQuery, route } from "../../app/router.js";
import { Button } from "../../ui/button.js";
import { openDialog } from "../../ui/dialog.js";
import { box, notice } from "../../ui/elements.js";
import { Filter } from "../../ui/fields.js";
import { NotFound, Page, loaded, tabs } from "../../ui/page.js";
import { h } from "../../vendor/preact.js";
import { SetQuota, Usage, quotaTable } from "./quotas.js";
import { AddRule, ruleTable } from "./rules.js";
import { AddToken, tokenTable } from "./tokens.js";
import { AddUser, userTable } from "./users.js";

/**
 * @typedef {object} Viewer
 * @property {Api.Whoami} identity
 * @property {string} [denied] The reason why the user may not manage other users and rules.
 * @property {(...texts: (string | undefined)[]) => boolean} matches Applies the filter.
 */

/** @param {{tab?: string}} props */
export function AccessPage({ tab = "users" }) {
	const { identity } = useShared();
	const { q = "" } = useStore(route).query;
	const users = useQuery(listUsers(), 2 * REFRESH_MS);
	const rules = useQuery(tab === "rules" ? listRules() : null, 2 * REFRESH_MS);
	const quotas = useQuery(tab === "quotas" ? listQuotas() : null, 2 * REFRESH_MS);
	const denied = denial(identity, "alter", "the cluster");
	/** @type {Viewer} */
	const viewer = {
		identity,
		denied,
		matches: (...texts) => texts.some((text) => text?.toLowerCase().includes(q.toLowerCase())),
	};
	const known = users.data?.users ?? [];

	/** @param {string} title @param {Child} content @param {string | undefined} reason @param {Call} call @param {Child} list */
	const page = (title, content, reason, call, list) =>
		h(
			Page,
			{
				title: "Access",
				calls: [call],
				actions: h(
					Button,
					{ kind: "primary", symbol: "plus", denied: reason, onClick: () => openDialog(title, content) },
					title,
				),
			},
			identity.login === "off" &&
				notice(
					"warn",
					"Everyone who can reach this cluster may do everything.",
					"Add a first user, and every client needs a login from then on.",
				),
			tabs(["access"], { users: "Users", tokens: "Tokens", rules: "Rules", quotas: "Quotas" }, tab),
			box(
				"card",
				box(
					"toolbar",
					h(Filter, { label: "Filter by name", value: q, onValue: (value) => replaceQuery({ q: value }) }),
				),
				list,
			),
			tab === "quotas" && !denial(identity, "describe", "the cluster") && h(Usage, { viewer }),
		);
	switch (tab) {
		case "users":
			return page(
				"New user",
				h(AddUser, { identity }),
				denied,
				listUsers(),
				loaded(users, () => userTable(known, viewer)),
			);
		case "tokens": {
			const reason = known.length ? undefined : "A token belongs to a user, and there is none yet.";
			return page(
				"New token",
				h(AddToken, { users: known, viewer }),
				reason,
				listUsers(),
				loaded(users, () => tokenTable(known, viewer)),
			);
		}
		case "rules":
			return page(
				"New rule",
				h(AddRule, { users: known }),
				denied,
				listRules(),
				loaded(rules, ({ acls }) => ruleTable(acls, viewer)),
			);
		case "quotas":
			return page(
				"New quota",
				h(SetQuota, null),
				denied,
				listQuotas(),
				loaded(quotas, (answer) => quotaTable(answer.quotas, viewer)),
			);
		default:
			return h(NotFound, null);
	}
}
