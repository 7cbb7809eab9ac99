// Asks the node whether a change of settings would delete stored messages.

import { previewSettings } from "../../api/calls/topics.js";
import { ApiError, send } from "../../api/http.js";
import { revision, useQuery } from "../../api/query.js";
import { InputError } from "../../text/units.js";

const UNKNOWN = "The node could not check this change. Stored messages outside the new limits will be deleted.";

/**
 * Returns the warnings for `changes`, and a check that throws if the node has one that the form does not show yet.
 * @param {string} topic @param {Api.Settings} changes
 */
export function usePreview(topic, changes) {
	const relevant = Object.entries(changes).filter(([name]) => name === "cleanup" || name.startsWith("retention_"));
	const call = relevant.length > 0 ? previewSettings(topic, Object.fromEntries(relevant)) : null;
	const { data, error } = useQuery(call);
	const warnings = error ? warningsAfter(error) : (data?.warnings ?? []);
	async function check() {
		const current = call ? await send(call).then((it) => it.warnings, warningsAfter) : [];
		if (current.every((it) => warnings.includes(it))) return;
		revision.set(revision.value + 1);
		throw new InputError(
			"Nothing was saved, because this change may delete messages. Read the warning, and save again.",
		);
	}
	return { warnings, check };
}

/** An invalid change deletes nothing, and saving it reports why. @param {unknown} error */
const warningsAfter = (error) => (error instanceof ApiError && error.status === 400 ? [] : [UNKNOWN]);
