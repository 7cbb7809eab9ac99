// The calls for the cluster and its nodes.

/** @returns {Call<Api.Status>} */
export const getStatus = () => ({ method: "GET", path: "status", hark: { name: "status" } });

/** @returns {Call<Api.Stats>} */
export const getStats = () => ({ method: "GET", path: "admin/stats", hark: { name: "status" } });

/** @param {Api.HistorySubject} [subject] Without one, the cluster. @returns {Call<Api.History>} */
export const getHistory = (subject) => ({
	method: "GET",
	path: "admin/history",
	query: subject,
	hark: "hark has no command that shows the last 15 minutes.",
});

/** @returns {Call<Api.Connections>} */
export const listConnections = () => ({
	method: "GET",
	path: "admin/connections",
	hark: "hark has no command that lists connections.",
});

/** @returns {Call} */
export const listNodes = () => ({ method: "GET", path: "admin/nodes", hark: { name: "node list" } });

/** Writes an id for the command line, which would read 100 as binary. @param {number} id */
export const nodeArgument = (id) => (id < 10 ? String(id) : `0b${id.toString(2)}`);

/**
 * @param {number} id @param {"drain" | "activate" | "replace" | "remove"} verb @param {boolean} losePartitions
 * @returns {Call}
 */
export const changeNode = (id, verb, losePartitions) => ({
	method: verb === "remove" ? "DELETE" : "POST",
	path: verb === "remove" ? `admin/nodes/${id}` : `admin/nodes/${id}/${verb}`,
	query: { lose_partitions: losePartitions || undefined },
	hark: { name: `node ${verb}`, args: [nodeArgument(id)], options: { "lose-partitions": losePartitions } },
});

/** @param {number} id @param {string[]} topics @param {string[]} users @returns {Call} */
export const confineNode = (id, topics, users) => ({
	method: "POST",
	path: `admin/nodes/${id}/confine`,
	body: { topics, users },
	hark: { name: "node confine", args: [nodeArgument(id), ...topics], options: { users, "no-users": !users.length } },
});
