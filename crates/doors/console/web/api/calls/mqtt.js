// The calls for MQTT sessions and retained messages. Client ids and names go into the body: they may not fit in a URL.

/** @param {{prefix?: string, after?: string, max: number}} body @returns {Call<Api.MqttSessions>} */
export const listSessions = (body) => ({
	method: "POST",
	path: "admin/mqtt/sessions",
	body,
	hark: { name: "mqtt sessions", options: body },
});

/** @param {string} id @returns {Call<Api.MqttSession>} */
export const describeSession = (id) => ({
	method: "POST",
	path: "admin/mqtt/sessions/describe",
	body: { client_id: id },
	hark: { name: "mqtt describe", args: [id] },
});

/** @param {string} id @returns {Call<Api.MqttDeleted>} */
export const deleteSession = (id) => ({
	method: "POST",
	path: "admin/mqtt/sessions/delete",
	body: { client_id: id },
	hark: { name: "mqtt delete", args: [id] },
});

/** @param {string | undefined} filter @param {{after?: string, max: number}} page @returns {Call<Api.MqttRetained>} */
export const listRetained = (filter, page) => ({
	method: "POST",
	path: "admin/mqtt/retained",
	body: { filter, ...page },
	hark: { name: "mqtt retained", args: filter ? [filter] : [], options: page },
});
