// The traffic of a topic in the last 15 minutes.

import { getHistory } from "../../api/calls/cluster.js";
import { useQuery } from "../../api/query.js";
import { HISTORY_STEP_MS } from "../../ui/chart.js";
import { box, empty } from "../../ui/elements.js";
import { loaded } from "../../ui/page.js";
import { trafficCards, useKeptHistory } from "../overview/traffic.js";

/** @param {{topic: Api.Topic}} props */
export function Rates({ topic }) {
	const query = useQuery(getHistory({ topic: topic.name }), HISTORY_STEP_MS);
	const samples = useKeptHistory(query.data);
	if (query.error?.status === 403 || query.error?.status === 404) {
		return box("card", empty("layers", "No rates", "This node does not report the rates of the topic."));
	}
	return loaded(query, () => box("columns", trafficCards(samples)));
}
