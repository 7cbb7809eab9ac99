// The calls that consumer groups and queues share.

/** Browsers resolve the names . and .. in a path, so those go into the query. @param {string} group */
export const locate = (group, suffix = "") =>
	/^\.\.?$/.test(group)
		? { path: `admin/groups/-${suffix}`, query: { group } }
		: { path: `admin/groups/${encodeURIComponent(group)}${suffix}` };

/** @param {Api.GroupFilter} filter @returns {Call<Api.Groups>} */
export const listGroups = (filter) => ({
	method: "GET",
	path: "admin/groups",
	query: filter,
	hark: filter.sort
		? "hark group list does not sort by lag."
		: filter.failed
			? "hark group list shows the number of failed messages of each queue."
			: { name: "group list", options: { contains: filter.contains, topic: filter.topic } },
});

/** @param {string} group @returns {Call<Api.Group>} */
export const getGroup = (group) => ({
	method: "GET",
	...locate(group),
	hark: { name: "group describe", args: [group] },
});

/** @typedef {{topic: string, from: string, partition?: number, dry_run?: boolean}} Reset */

/** @param {string} group @param {Reset} reset @returns {Call<Api.Group>} */
export const resetGroup = (group, { topic, from, partition, dry_run }) => ({
	method: "POST",
	...locate(group, "/reset"),
	body: { topic, from, partition, dry_run },
	hark: { name: "group reset", args: [group, topic], options: { from, partition, "dry-run": dry_run } },
});

/** @param {string} group @returns {Call} */
export const deleteGroup = (group) => ({
	method: "DELETE",
	...locate(group),
	hark: { name: "group delete", args: [group] },
});
