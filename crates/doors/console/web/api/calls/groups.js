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

/** @param {string} group @param {string} topic @param {string} from @returns {Call} */
export const resetGroup = (group, topic, from) => ({
	method: "POST",
	...locate(group, "/reset"),
	body: { topic, from },
	hark: { name: "group reset", args: [group, topic], options: { from } },
});

/** @param {string} group @returns {Call} */
export const deleteGroup = (group) => ({
	method: "DELETE",
	...locate(group),
	hark: { name: "group delete", args: [group] },
});
