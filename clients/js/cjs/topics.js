"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.createTopic = createTopic;
const errors_js_1 = require("./errors.js");
const message_js_1 = require("./message.js");
async function createTopic(connection, name, options, retryForMs) {
    (0, message_js_1.checkOptions)(options, "mode partitions replicationFactor retentionMs config signal");
    const { mode, partitions, replicationFactor, retentionMs, signal } = options;
    const config = { retention_ms: retentionMs, ...options.config };
    try {
        const body = { name, mode, partitions, replication_factor: replicationFactor, config };
        await connection.request("/admin/topics", body, { signal, retryForMs });
        return true;
    }
    catch (error) {
        if (!(0, errors_js_1.hasCode)(error, "topic_exists"))
            throw error;
        return false;
    }
}
