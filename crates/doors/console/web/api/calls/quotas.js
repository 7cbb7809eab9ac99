// The calls for quotas, and for the use of a node's budgets.

/** @returns {Call<Api.Quotas>} */
export const listQuotas = () => ({ method: "GET", path: "admin/quotas", hark: { name: "quota list" } });

/** @returns {Call<Api.QuotaUsage>} */
export const quotaUsage = () => ({ method: "GET", path: "admin/quotas/usage", hark: { name: "quota usage" } });

/** @param {string} user @param {string} quota @param {number} limit -1 for none. @returns {Call} */
export const setQuota = (user, quota, limit) => ({
	method: "POST",
	path: "admin/quotas",
	body: { user, set: { [quota]: limit } },
	hark: { name: "quota set", args: [user, `${quota}=${limit < 0 ? "unlimited" : limit}`] },
});

/** @param {string} user @param {string} quota @returns {Call} */
export const removeQuota = (user, quota) => ({
	method: "POST",
	path: "admin/quotas",
	body: { user, remove: [quota] },
	hark: { name: "quota remove", args: [user, quota] },
});
