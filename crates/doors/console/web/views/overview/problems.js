// Puts what is wrong with the cluster into sentences, each with the next step.

import { percentUsed } from "../../app/context.js";
import { href } from "../../app/router.js";
import { nameOf } from "../../cube/nodes.js";
import { count, counted, duration, listed, size } from "../../text/units.js";

const DISK_PERCENT_MAX = 90;
const GROUPS_MAX = 3;
/** Two seconds apart, so that a short burst of failures stays readable. */
const RECENT_SAMPLES = 10;

/** @typedef {{tone: Tone, text: string, advice?: string, link?: [address: string, text: string]}} Problem */

/**
 * Returns the most serious problems first.
 * @param {import("../../app/context.js").Shared} shared @param {Api.Group[]} groups Those with the largest lag.
 * @param {Api.Group[]} queues Those with failed messages.
 */
export function problemsOf({ status, stats, samples }, groups, queues) {
	const recent = samples.slice(-RECENT_SAMPLES);
	const failures = recent.reduce((sum, { rates }) => sum + (rates.publishes_failed ?? 0), 0) / recent.length;
	/** @type {(Problem | false)[]} */
	const all = [
		...(status ? ofCluster(status, stats) : []),
		failures > 0 && {
			tone: "warn",
			text: `Publishes are being rejected, about ${count(Math.max(1, 60 * failures))} a minute`,
			advice: "Each publisher receives an error with the reason",
		},
		...groups.flatMap(ofGroup).slice(0, GROUPS_MAX),
		...queues.slice(0, GROUPS_MAX).map(ofFailedMessages),
		...(status?.warnings ?? []).map(ofWarning),
	];
	const order = ["bad", "warn", "info"];
	return all.filter((it) => it !== false).sort((a, b) => order.indexOf(a.tone) - order.indexOf(b.tone));
}

/** @param {Api.Status} status @param {Api.Stats | undefined} stats @returns {(Problem | false)[]} */
function ofCluster(status, stats) {
	const isEdge = status.nodes.some((node) => node.id === status.id && node.edge);
	if (!isEdge || status.has_majority !== false)
		return [...ofQuorum(status), ...ofNodes(status, stats), ...ofStorage(status), ...ofPartitions(status)];
	// The hubs are probably well, so advice to repair or recover them would do harm.
	const text = `This edge node is away, with ${counted(status.unsent_messages ?? 0, "unsent message")}`;
	return [
		{ tone: "warn", text, advice: "Gossip topics keep working, and catch up once the link is back" },
		...ofStorage(status),
	];
}

/** Writes "Node a is" or "Nodes a and b are". @param {{id: number, name?: string}[]} nodes */
const subject = (nodes, one = "is", many = "are") =>
	nodes.length === 1 ? `Node ${listed(nodes.map(nameOf))} ${one}` : `Nodes ${listed(nodes.map(nameOf))} ${many}`;

/** @param {{id: number}[]} nodes @returns {Problem["link"]} */
const toNode = ([node]) => [href(["cluster"], { node: node?.id }), "Show the cluster"];

/** @param {Api.Status} status @returns {(Problem | false)[]} */
const ofQuorum = (status) => [
	status.waits_for !== undefined && {
		tone: "warn",
		text: "This node does not accept writes yet",
		advice: `It is waiting for ${status.waits_for}`,
	},
	status.has_majority === false && {
		tone: "bad",
		text: "This node reaches no majority of the voters",
		advice:
			"Topics, nodes and users cannot be changed, and no new leader is elected; gossip topics still accept messages. " +
			"Start the missing voters or repair the network. If they are lost for good, run `hark node recover`",
		link: toNode([]),
	},
];

/** @param {Api.Status} status @param {Api.Stats | undefined} stats @returns {(Problem | false)[]} */
function ofNodes({ nodes, clocks_off: clocks = [] }, stats) {
	const down = nodes.filter((node) => node.liveness === "down");
	const suspect = nodes.filter((node) => node.liveness === "suspect");
	const draining = nodes.filter((node) => node.state === "draining");
	const relayedIds = new Set(stats?.nodes.flatMap(({ id, links }) => (links.some((it) => it.relayed) ? [id] : [])));
	const relayed = nodes.filter((node) => relayedIds.has(node.id));
	const versions = new Set(nodes.flatMap((node) => node.version ?? []));
	return [
		down.length > 0 && {
			tone: "bad",
			text: `${subject(down)} unreachable`,
			advice: "Start the node or repair its network. If its disk is lost, replace it",
			link: toNode(down),
		},
		suspect.length > 0 && {
			tone: "warn",
			text: `${subject(suspect)} not responding`,
			advice: "Check the load and the network if this lasts",
			link: toNode(suspect),
		},
		relayed.length > 0 && {
			tone: "warn",
			text: `${subject(relayed, "has", "have")} a broken link`,
			advice: "Another node relays the calls. Check the firewall and the routes to the peer port",
			link: toNode(relayed),
		},
		...clocks.map(({ node: id, ahead_ms: ms }) => ({
			tone: /** @type {Tone} */ ("warn"),
			text: `The clock of node ${nameOf(nodes.find((it) => it.id === id) ?? { id })} is ${duration(Math.abs(ms))} ${ms < 0 ? "behind" : "ahead of"} the others`,
			advice: "Synchronise it with NTP",
		})),
		draining.length > 0 && {
			tone: "info",
			text: `${subject(draining)} draining`,
			advice: "Remove the node once its replicas have moved, or activate it again",
			link: toNode(draining),
		},
		versions.size > 1 && {
			tone: "info",
			text: `The nodes run different releases: ${listed([...versions])}`,
			advice: "Finish the upgrade, one node at a time",
		},
	];
}

/** @param {Api.Status} status @returns {(Problem | false)[]} */
function ofStorage({ nodes, reason }) {
	const stopped = nodes.filter((node) => node.health === "stopped");
	const full = nodes.filter((node) => node.health === "disk_full");
	const slow = nodes.filter((node) => node.health === "disk_slow");
	const filling = nodes.filter(({ health, disk }) => health === "ok" && disk && percentUsed(disk) >= DISK_PERCENT_MAX);
	const freeBytes = Math.min(...filling.map((node) => node.disk?.free_bytes ?? 0));
	const advice = "Free or add space, or shorten the retention of large topics";
	return [
		stopped.length > 0 && {
			tone: "bad",
			text: `${subject(stopped, "has", "have")} stopped storing messages${reason ? `: ${reason}` : ""}`,
			advice: "Read the node's log, repair the disk, and restart the node",
			link: toNode(stopped),
		},
		full.length > 0 && { tone: "bad", text: `${subject(full, "has", "have")} a full disk`, advice, link: toNode(full) },
		slow.length > 0 && {
			tone: "bad",
			text: `${subject(slow, "has", "have")} a disk that hangs or is very slow`,
			advice: "Check the volume of the data directory. The node resumes automatically once its writes keep up",
			link: toNode(slow),
		},
		filling.length > 0 && {
			tone: "warn",
			text: `${subject(filling)} low on disk space, with ${size(freeBytes)} left`,
			advice,
			link: toNode(filling),
		},
	];
}

/** @param {Api.Status} status @returns {(Problem | false)[]} */
function ofPartitions(status) {
	const { partitions, partitions_unavailable: unavailable = 0, partitions_lacking: lacking = 0 } = status;
	/** @type {Problem["link"]} */
	const link = [href(["topics"], { show: "degraded" }), "Show the topics"];
	return [
		unavailable > 0 && {
			tone: "bad",
			text: `${count(unavailable)} of ${counted(partitions, "partition")} cannot be read or written`,
			advice: "Bring back the nodes that hold the in-sync replicas",
			link,
		},
		// Only a majority can remove a dead follower from the in-sync set, so these counts are too hopeful without one.
		status.has_majority === false &&
			partitions > unavailable && {
				tone: "bad",
				text: "Partitions with a live leader may refuse writes",
				advice:
					"In leader mode, a write waits for all in-sync replicas, and only a majority can remove an unreachable one",
				link,
			},
		status.has_majority !== false &&
			lacking > 0 && {
				tone: "warn",
				text: `${counted(lacking, "partition")} ${lacking === 1 ? "is" : "are"} under-replicated`,
				advice: "New messages reach fewer disks than configured. Replicas catch up once their nodes are back",
				link,
			},
	];
}

/** The first clause of a node's warning serves as its title. @param {string} warning @returns {Problem} */
function ofWarning(warning) {
	const [, text = warning, advice] = /^(.*?)[:.;] (.*)$/s.exec(warning) ?? [];
	return { tone: "warn", text, advice };
}

/** @param {Api.Group} group @returns {Problem[]} */
const ofGroup = ({ name, lag, queue, diagnosis = [] }) =>
	diagnosis
		.filter(({ reason }) => reason !== "failed_messages")
		.slice(0, 1)
		.map(({ message, advice }) => ({
			tone: "warn",
			text: `${queue ? "Queue" : "Group"} ${name} is ${lag === null ? "stuck" : `${counted(lag, "message")} behind`}`,
			advice: `${message} ${advice}`,
			link: [href(["groups", name]), `Show the ${queue ? "queue" : "group"}`],
		}));

/** @param {Api.Group} group @returns {Problem} */
const ofFailedMessages = ({ name, queue, diagnosis = [] }) => ({
	tone: "warn",
	text: `Queue ${name} has ${counted(queue?.failed ?? 0, "failed message")}`,
	advice: diagnosis.find(({ reason }) => reason === "failed_messages")?.advice,
	link: [href(["groups", name, "failed"]), "Show the messages"],
});
