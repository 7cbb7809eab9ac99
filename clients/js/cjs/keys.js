"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.last = last;
exports.publishIf = publishIf;
const connection_js_1 = require("./connection.js");
const errors_js_1 = require("./errors.js");
const message_js_1 = require("./message.js");
async function last(connection, topic, options) {
    (0, message_js_1.checkOptions)(options, "key requireCurrent signal");
    const { key, requireCurrent, signal } = options;
    const path = (0, connection_js_1.topicPath)(topic, "last", { ...(0, message_js_1.keyFields)(key), require_current: requireCurrent || undefined });
    const { record, unavailable } = await connection.request(path, undefined, { signal });
    if (unavailable) {
        const warning = `the newest message of ${topic} may be outdated: ${unavailable[0].reason}`;
        connection.onError(new errors_js_1.HarkError("outdated", warning));
    }
    return record && record.message !== null ? new message_js_1.Message(topic, record) : null;
}
async function publishIf(connection, topic, values, options) {
    if (!Array.isArray(values))
        throw new TypeError("the values must be a list, even if there is only one");
    (0, message_js_1.checkOptions)(options, "key version headers id signal");
    const { version, id, signal } = options;
    const ids = [id ?? (0, message_js_1.randomId)()];
    const lines = values.map((value, index) => ({ ...(0, message_js_1.toWire)(topic, value, options), id: ids[index] }));
    const body = (0, message_js_1.toBytes)(lines.map((it) => `${JSON.stringify(it)}\n`).join(""));
    const path = (0, connection_js_1.topicPath)(topic, "records", { if_version: version ?? "absent" });
    const answer = await connection.request(path, body, { signal, headers: { "content-type": "application/x-ndjson" } });
    const { partition, last_offset: offset } = answer.partitions[0];
    return { topic, partition, offset, version: answer.version, duplicate: "duplicates" in answer };
}
