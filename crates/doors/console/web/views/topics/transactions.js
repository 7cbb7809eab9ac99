// The transactions that hold back a topic's readers, and the form that aborts one.

import { abortTransaction, listTransactions } from "../../api/calls/transactions.js";
import { useQuery } from "../../api/query.js";
import { REFRESH_MS } from "../../app/context.js";
import { visible } from "../../text/escapes.js";
import { counted, duration, listed } from "../../text/units.js";
import { Button } from "../../ui/button.js";
import { openDialog } from "../../ui/dialog.js";
import { box, notice, plain, sentence } from "../../ui/elements.js";
import { form } from "../../ui/form.js";
import { h } from "../../vendor/preact.js";

/** Readers of a busy topic are nearly always behind some younger transaction. */
const AGE_MIN_MS = 2000;
const SHOWN_MAX = 3;

/**
 * @param {{topics: string[], fallback?: Child}} props
 *   `fallback` is shown if the user may see no such transaction. With it, the warnings name their topic.
 */
export function OpenTransactions({ topics, fallback }) {
	const all = useQuery(listTransactions(), REFRESH_MS).data?.transactions ?? [];
	const holding = all.flatMap((transaction) => {
		const topic = topics.find((name) => partitionsIn(transaction, name).length > 0);
		return transaction.age_ms >= AGE_MIN_MS && topic !== undefined ? [{ transaction, topic }] : [];
	});
	const others = holding.length - SHOWN_MAX;
	return box(
		"stack tight",
		holding.length === 0 && fallback,
		holding.slice(0, SHOWN_MAX).map((it) => warning(it.transaction, it.topic, Boolean(fallback))),
		others > 0 &&
			notice(
				"warn",
				`Readers also wait for ${counted(others, "younger transaction")}.`,
				sentence("`hark transaction list` shows all"),
			),
	);
}

/** @param {Api.Transaction} transaction @param {string} topic */
const partitionsIn = ({ partitions }, topic) =>
	partitions.flatMap((it) => (it.topic === topic ? [it.partition] : [])).sort((a, b) => a - b);

/** @param {Api.Transaction} transaction @param {string} topic @param {boolean} namesTopic */
function warning(transaction, topic, namesTopic) {
	const { id, state, age_ms, timeout_ms } = transaction;
	const indexes = partitionsIn(transaction, topic).map(String);
	const where = `partition${indexes.length === 1 ? "" : "s"} ${listed(indexes)}${namesTopic ? ` of ${topic}` : ""}`;
	const onClick = () => openDialog(["Abort ", plain(id)], abortion(transaction));
	// The transaction of an HTTP or gRPC request has no transactional id by which to abort it.
	const canAbort = state === "open" && !id.startsWith("request ");
	return notice(
		"warn",
		["The transaction ", plain(id), ` holds back the readers of ${where}.`],
		`It began ${duration(age_ms)} ago, `,
		state === "open"
			? `and has a timeout of ${duration(timeout_ms)}. `
			: `and is ${state}. Start or reconnect the nodes with the replicas of its partitions.`,
		canAbort && h(Button, { kind: "danger", label: `Abort ${visible(id)}`, onClick }, "Abort"),
	);
}

/** @param {Api.Transaction} transaction */
const abortion = ({ id, partitions }) =>
	form(
		{ verb: "Abort transaction", call: () => abortTransaction(id), done: "Aborted the transaction", isDangerous: true },
		h(
			"p",
			null,
			`This discards the transaction's messages in ${listed([...new Set(partitions.map((it) => it.topic))])}, `,
			"and the offsets that it would commit. It cannot be undone.",
		),
		h("p", null, "If the producer has begun another transaction since, that one is aborted. Its commit then fails."),
	);
