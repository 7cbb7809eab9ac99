// The totals of a topic. They include messages that compaction has removed, and leave out unavailable partitions.

import { counted } from "../../text/units.js";

/** Returns the prefix of a total. @param {Pick<Api.TopicSummary, "unavailable">} topic */
export const atLeast = ({ unavailable }) => (unavailable?.length ? "≥ " : "");

/** @param {Api.Topic} topic */
export const isCompacted = ({ effective }) => effective.cleanup === "compact";

/** Says in a sentence how many messages a topic holds. @param {Api.Topic} topic */
export function storedMessages(topic) {
	const messages = counted(topic.records ?? 0, "message");
	const known = isCompacted(topic) ? `up to ${messages}` : messages;
	return atLeast(topic) ? `${known}, plus those of the unavailable partitions,` : known;
}
