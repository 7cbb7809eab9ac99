import type { Connection } from "./connection.js";
export type TopicEnd = {
    id: string;
    offsets: [number, number][];
    isEmpty: boolean;
};
export type PollAnswer = {
    cursor: string;
    snapshot?: boolean;
    topic_ids?: Record<string, string>;
    unavailable?: {
        topic?: string;
        reason: string;
    }[];
};
/** @import { Connection } from "./connection.js" */
/** @import { Positions } from "./cursor.js" */
/**
 * A change of mode or partition count gives a topic a new id, and a reader passes through these ids in order.
 * `offsets` has the offset after the last message of each partition that has any. `isEmpty` covers the earlier ids too.
 * @typedef {{id: string, offsets: [number, number][], isEmpty: boolean}} TopicEnd
 */
/**
 * @typedef {object} PollAnswer
 * @property {string} cursor
 * @property {boolean} [snapshot]
 * @property {Record<string, string>} [topic_ids]
 * @property {{topic?: string, reason: string}[]} [unavailable]
 */
/** @param {unknown} until */
export declare function checkUntil(until: unknown): void;
/**
 * Returns the fields of a poll whose response names its topics.
 * @param {string} topic
 */
export declare const namingTopics: (topic: string) => {
    topic: string;
    topic_ids: true | undefined;
    timeout_ms: number;
};
/**
 * Returns the topics that a poll has covered, or could not reach.
 * @param {string} topic
 * @param {PollAnswer} answer
 */
export declare function topicsIn(topic: string, { topic_ids, unavailable }: PollAnswer): string[];
/**
 * Returns an end after every message that has been acknowledged so far, or nothing if the topic does not exist.
 * @param {Connection} connection
 * @param {string} topic
 * @param {AbortSignal} [signal]
 * @returns {Promise<TopicEnd | undefined>}
 */
export declare function fetchEnd(connection: Connection, topic: string, signal?: AbortSignal): Promise<TopicEnd | undefined>;
/** Decides whether the polls of a reader without a group have reached the ends. */
export declare class ReadGoal {
    #private;
    /**
     * @param {Connection} connection
     * @param {string[]} topics
     * @param {AbortSignal} signal
     * @param {boolean} isState True after `"last-per-key"`, whose polls suffice if the user may not describe the topic.
     */
    constructor(connection: Connection, topics: string[], signal: AbortSignal, isState: boolean);
    /**
     * Examines the next response. Pauses if it has not advanced, and throws if that lasts.
     * @param {PollAnswer} answer
     */
    isReached({ cursor, snapshot, unavailable }: PollAnswer): Promise<boolean>;
}
/**
 * Returns whether a group has committed up to the ends, or a group or queue has nothing left at all.
 * @param {Connection} connection
 * @param {string} group
 * @param {Map<string, TopicEnd>} ends
 * @param {AbortSignal} [signal]
 */
export declare function hasFinished(connection: Connection, group: string, ends: Map<string, TopicEnd>, signal?: AbortSignal): Promise<boolean>;
