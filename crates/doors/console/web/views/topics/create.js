// The form for a new topic.

import { createTopic } from "../../api/calls/topics.js";
import { useShared } from "../../app/context.js";
import { href, navigate } from "../../app/router.js";
import { parseCount } from "../../text/units.js";
import { box, muted } from "../../ui/elements.js";
import { Input, Segments, Select, useFields } from "../../ui/fields.js";
import { form, required } from "../../ui/form.js";
import { h } from "../../vendor/preact.js";
import { POLICIES, POLICY_HINTS, defaultText, parseLimit } from "./limits.js";
import { MODES } from "./mode.js";
import { CLEANUPS, CLEANUP_HINT } from "./settings.js";

export function CreateTopic() {
	const [values, bind] = useFields({
		name: "",
		mode: "leader",
		partitions: "",
		replicas: "",
		retention: "",
		size: "",
		policy: "limits",
		cleanup: "delete",
		integrity: "link",
	});
	const mode = values.mode === "gossip" ? "gossip" : "leader";
	const policy = values.policy === "consumed" ? "consumed" : "limits";
	function call() {
		/** @type {Api.NewTopic["config"]} */
		const config = {
			retention_ms: parseLimit("retention_ms", values.retention, "Retention"),
			retention_bytes: parseLimit("retention_bytes", values.size, "Retained size"),
			retention_policy: policy === "consumed" ? policy : undefined,
			cleanup: values.cleanup === "compact" ? "compact" : undefined,
			integrity: mode === "gossip" && values.integrity === "signed" ? "signed" : undefined,
		};
		return createTopic({
			name: required(values.name, "a name"),
			mode,
			partitions: mode === "leader" ? parseCount(values.partitions, "Partitions") : undefined,
			replication_factor: parseCount(values.replicas, "Replicas"),
			config: Object.values(config).some((value) => value !== undefined) ? config : undefined,
		});
	}
	const name = values.name.trim();
	const { status } = useShared();
	const hints = POLICY_HINTS[policy];
	/** @param {import("./limits.js").Limit} limit */
	const help = (limit) => ({ placeholder: defaultText(limit, status), hint: hints[limit] });
	return form(
		{ verb: "Create topic", call, done: `Created ${name}`, onDone: () => navigate(href(["topics", name])) },
		h(Input, { label: "Name", hint: "Letters, digits, dots, underscores and hyphens.", ...bind("name") }),
		box(
			"stack tight",
			h(Segments, { label: "Mode", options: { leader: "Leader", gossip: "Gossip" }, ...bind("mode") }),
			muted(MODES[mode].summary, " You can switch later."),
		),
		box(
			"row",
			mode === "leader"
				? h(Input, { label: "Partitions", placeholder: "default", ...bind("partitions") })
				: h(Select, {
						label: "Integrity",
						options: { link: "Trust all nodes", signed: "Sign messages" },
						...bind("integrity"),
					}),
			h(Input, { label: "Replicas", placeholder: "up to 3", ...bind("replicas") }),
		),
		box(
			"row",
			h(Input, { label: "Retention", ...help("retention_ms"), ...bind("retention") }),
			h(Input, { label: "Retained size", ...help("retention_bytes"), ...bind("size") }),
			h(Select, { label: "Retention policy", options: POLICIES, hint: hints.retention_policy, ...bind("policy") }),
			h(Select, { label: "Cleanup", options: CLEANUPS, hint: CLEANUP_HINT, ...bind("cleanup") }),
		),
	);
}
