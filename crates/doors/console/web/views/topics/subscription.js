// Makes a node store a gossip topic, or stop storing it.

import { changeSubscription } from "../../api/calls/topics.js";
import { denial, useShared } from "../../app/context.js";
import { labelOf } from "../../cube/nodes.js";
import { Button } from "../../ui/button.js";
import { openDialog } from "../../ui/dialog.js";
import { Segments, Select, useFields } from "../../ui/fields.js";
import { form } from "../../ui/form.js";
import { h } from "../../vendor/preact.js";

/** @param {{topic: Api.Topic}} props */
export function SubscriptionButton({ topic }) {
	const onClick = () => openDialog("Subscribe a node", h(Subscription, { topic: topic.name }));
	return h(Button, { denied: denial(topic, "alter", "this topic"), onClick }, "Subscriptions");
}

/** @param {{topic: string}} props */
function Subscription({ topic }) {
	const { status } = useShared();
	const [values, bind] = useFields({ verb: "subscribe", node: String(status?.id) });
	const verb = values.verb === "subscribe" ? "subscribe" : "unsubscribe";
	const options = Object.fromEntries(status?.nodes.map((node) => [node.id, labelOf(node)]) ?? []);
	return form(
		{ verb: "Apply", call: () => changeSubscription(topic, Number(values.node), verb), done: `The node is ${verb}d` },
		h("p", null, "A subscribed node stores all messages of the topic, so it can serve them while it is cut off."),
		h(Segments, { label: "Change", options: { subscribe: "Subscribe", unsubscribe: "Unsubscribe" }, ...bind("verb") }),
		h(Select, { label: "Node", options, ...bind("node") }),
	);
}
