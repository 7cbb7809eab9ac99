"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.ReadGoal = exports.namingTopics = void 0;
exports.checkUntil = checkUntil;
exports.topicsIn = topicsIn;
exports.fetchEnd = fetchEnd;
exports.hasFinished = hasFinished;
const cursor_js_1 = require("./cursor.js");
const errors_js_1 = require("./errors.js");
const polling_js_1 = require("./polling.js");
const signals_js_1 = require("./signals.js");
function checkUntil(until) {
    if (until !== undefined && until !== "end")
        throw new TypeError('the only value of until is "end"');
}
const namingTopics = (topic) => ({ topic, topic_ids: /[,*]/.test(topic) || undefined, timeout_ms: 0 });
exports.namingTopics = namingTopics;
function topicsIn(topic, { topic_ids, unavailable = [] }) {
    return topic_ids ? [...Object.keys(topic_ids), ...unavailable.flatMap((it) => it.topic ?? [])] : [topic];
}
async function fetchEnd(connection, topic, signal) {
    const deadline = performance.now() + connection.retryForMs;
    for (;;) {
        const described = await describe(connection, `/admin/topics/${encodeURIComponent(topic)}?current=true`, signal);
        if (!described)
            return undefined;
        const partitions = described.partitions;
        if (partitions.every((it) => it.end != null)) {
            const [outage] = described.unavailable ?? [];
            if (outage)
                connection.onError(new errors_js_1.HarkError("outdated", `the end of ${topic} may be outdated: ${outage.reason}`));
            const filled = partitions.filter(({ start, end = 0 }) => start < end);
            return {
                id: described.id.slice(0, cursor_js_1.ID_DIGITS),
                offsets: filled.map(({ partition, end = 0 }) => [partition, end]),
                isEmpty: filled.length === 0 && !described.predecessors,
            };
        }
        if (performance.now() >= deadline) {
            throw new errors_js_1.UnavailableError("leader_unavailable", `a partition of ${topic} has no leader, so its end is unknown`);
        }
        await (0, signals_js_1.sleep)(polling_js_1.PAUSE_MS, signal);
    }
}
class ReadGoal {
    #connection;
    #signal;
    #isState;
    #ends;
    #previous = "";
    #previousTopics = new Map();
    #stallDeadline = 0;
    constructor(connection, topics, signal, isState) {
        this.#isState = isState;
        this.#connection = connection;
        this.#signal = signal;
        this.#ends = new Map(topics.map((it) => [it, undefined]));
    }
    async isReached({ cursor, snapshot, unavailable }) {
        const topics = (0, cursor_js_1.decodeCursor)(cursor);
        const hasAdvanced = cursor !== this.#previous;
        for (const [topic, known] of this.#ends) {
            const isObsolete = !hasAdvanced || (known && !topics.has(known.id) && this.#previousTopics.has(known.id));
            const end = known && !isObsolete ? known : await this.#fetchEnd(topic);
            const positions = end && topics.get(end.id);
            this.#ends.set(topic, end);
            const isRead = positions && end.offsets.every(([partition, offset]) => (positions.get(partition) ?? 0) >= offset);
            if (!end || isRead)
                this.#ends.delete(topic);
        }
        this.#previous = cursor;
        this.#previousTopics = topics;
        if (this.#ends.size === 0 && !snapshot)
            return true;
        if (hasAdvanced) {
            this.#stallDeadline = performance.now() + this.#connection.retryForMs;
        }
        else if (performance.now() < this.#stallDeadline) {
            await (0, signals_js_1.sleep)(polling_js_1.PAUSE_MS, this.#signal);
        }
        else {
            const reason = unavailable?.[0]?.reason ?? "a transaction may be open";
            throw new errors_js_1.UnavailableError("leader_unavailable", `the remaining messages do not arrive: ${reason}`);
        }
        return false;
    }
    #fetchEnd(topic) {
        return fetchEnd(this.#connection, topic, this.#signal).catch((error) => {
            if (!(this.#isState && error instanceof errors_js_1.AuthError))
                throw error;
            return undefined;
        });
    }
}
exports.ReadGoal = ReadGoal;
async function hasFinished(connection, group, ends, signal) {
    const described = await describe(connection, `/admin/groups/${encodeURIComponent(group)}`, signal);
    if (!described)
        return ends.size === 0;
    if (described.lag === 0)
        return true;
    const commits = new Map();
    for (const { topic, partition, offset } of described.commits) {
        commits.set(`${topic}/${partition}`, Math.max(offset, commits.get(`${topic}/${partition}`) ?? 0));
    }
    for (const [topic, end] of ends) {
        if (end.offsets.length === 0 && !end.isEmpty)
            ends.set(topic, (await fetchEnd(connection, topic, signal)) ?? end);
    }
    const isCommitted = ([topic, { offsets, isEmpty }]) => isEmpty ||
        (offsets.length > 0 && offsets.every(([partition, end]) => (commits.get(`${topic}/${partition}`) ?? 0) >= end));
    return ends.size > 0 && [...ends].every(isCommitted);
}
function describe(connection, path, signal) {
    return connection.request(path, undefined, { signal }).catch((error) => {
        if (!(error instanceof errors_js_1.NotFoundError))
            throw error;
    });
}
