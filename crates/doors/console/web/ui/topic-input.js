// A field for a topic name, with suggestions.

import { suggestTopics } from "../api/calls/topics.js";
import { useQuery } from "../api/query.js";
import { useId } from "../vendor/hooks.js";
import { Fragment, h } from "../vendor/preact.js";
import { Filter, Input } from "./fields.js";

/** @param {import("./fields.js").Field & {isFilter?: boolean, placeholder?: string}} props */
export function TopicInput({ isFilter, ...field }) {
	const list = useId();
	const names = useQuery(suggestTopics(field.value.trim().slice(0, 249))).data?.topics ?? [];
	const options = names.map((value) => h("option", { value }));
	return h(Fragment, null, h(isFilter ? Filter : Input, { ...field, list }), h("datalist", { id: list }, options));
}
