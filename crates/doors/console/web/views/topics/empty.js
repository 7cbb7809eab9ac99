// Deletes the messages of a topic, and keeps the topic.

import { emptyTopic } from "../../api/calls/topics.js";
import { notice } from "../../ui/elements.js";
import { form } from "../../ui/form.js";
import { h } from "../../vendor/preact.js";
import { storedMessages } from "./totals.js";

/** @param {Api.Topic} topic */
export const emptying = (topic) =>
	form(
		{
			verb: "Delete messages",
			call: () => emptyTopic(topic.name),
			done: `Deleted the messages of ${topic.name}`,
			isDangerous: true,
			typedName: topic.name,
		},
		h(
			"p",
			null,
			`This deletes ${storedMessages(topic)} and any that arrive before you confirm. It cannot be undone. `,
			"Groups and queues lose the messages that they have not finished.",
		),
		h("p", null, "Settings and scheduled messages stay."),
		topic.mode === "leader" &&
			topic.health === "unavailable" &&
			notice("warn", "A partition is unavailable.", "The node refuses to empty the topic until it is back."),
		topic.mode === "gossip" &&
			h("p", null, "An unreachable node deletes its copies when it is back. Messages that only it has stay."),
	);
