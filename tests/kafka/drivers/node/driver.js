// Drives kafkajs. ../../README.md describes the commands.

import { EventEmitter, on } from "node:events";
import { readFileSync } from "node:fs";
import { createInterface } from "node:readline";
import kafkajs from "kafkajs";
import { CODECS } from "./codecs.js";

/** One running command. */
class Job {
	/** @type {import("kafkajs").Message[]} */
	messages = [];
	inputs = new EventEmitter();
	/** @type {AsyncIterable<string[]>} */
	steps = on(this.inputs, "step", { close: ["stop"] });
	stop = () => {};
	stopped = new Promise((resolve) => (this.stop = () => resolve(undefined)));

	/** @param {string} id @param {string[]} options */
	constructor(id, options) {
		this.id = id;
		/** @type {Record<string, string>} */
		this.options = Object.fromEntries(options.map((option) => option.split(/=(.*)/)));
		this.topic = this.options.topic ?? "";
	}

	/** @param {...unknown} fields */
	report(...fields) {
		console.log([this.id, ...fields].join("\t"));
	}

	client() {
		const { servers = "", mechanism, user = "", password = "", ca, cert = "", key = "" } = this.options;
		const sasl = /** @type {import("kafkajs").SASLOptions} */ ({
			mechanism: mechanism?.toLowerCase(),
			username: user,
			password,
		});
		return new kafkajs.Kafka({
			brokers: servers.split(","),
			sasl: mechanism ? sasl : undefined,
			ssl: ca ? { ca: readFileSync(ca), cert: readFileSync(cert), key: readFileSync(key) } : undefined,
			// The defaults of one second to connect, and ten seconds to log in or to retry, are too short for a busy machine.
			connectionTimeout: 30_000,
			authenticationTimeout: 30_000,
			retry: { retries: 30, maxRetryTime: 2000 },
			logLevel: kafkajs.logLevel.WARN,
			logCreator: () => (entry) => console.error(`job ${this.id}`, JSON.stringify(entry.log)),
		});
	}
}

/** @type {Record<string, (job: Job) => Promise<unknown>>} */
const COMMANDS = {
	async produce(job) {
		const producer = job.client().producer({ createPartitioner: kafkajs.Partitioners.DefaultPartitioner });
		await Promise.all([producer.connect(), job.stopped]);
		const compression = CODECS[job.options.codec ?? "none"];
		const receipts = await producer.send({ topic: job.topic, messages: job.messages, compression });
		// A receipt has only the first offset of a partition, so it names its messages only in a topic with one partition.
		const all = receipts.length === 1 ? receipts[0] : undefined;
		for (const [index, { value }] of job.messages.entries()) {
			job.report("acked", all?.partition ?? -1, all ? Number(all.baseOffset) + index : -1, value);
		}
		await producer.disconnect();
	},

	async consume(job) {
		const consumer = consumerOf(job, job.options.group ?? "");
		const commitRest = trackCommits(consumer, job.topic);
		await follow(job, consumer, { eachMessage: async (it) => report(job, it) });
		await commitRest();
		await disconnect(consumer);
	},

	// kafkajs cannot read without a group.
	async read(job) {
		let next = 0;
		if (job.options.time) {
			await administer(job, async (admin) => {
				next = Number((await admin.fetchTopicOffsetsByTimestamp(job.topic, Number(job.options.time)))[0]?.offset);
			});
		}
		const consumer = consumerOf(job, `read-${crypto.randomUUID()}`);
		// kafkajs joins again when a leader or the coordinator changes, and forgets its position at each join.
		let joins = 0;
		consumer.on(consumer.events.GROUP_JOIN, () => {
			joins += 1;
			if (next) consumer.seek({ topic: job.topic, partition: 0, offset: String(next) });
		});
		await follow(job, consumer, {
			autoCommit: false,
			async eachMessage(it) {
				// A fetch from before the last join may still deliver its messages.
				if (joins > 1 && Number(it.message.offset) < next) return;
				next = Number(it.message.offset) + 1;
				report(job, it);
			},
		});
		await disconnect(consumer);
	},

	async transact(job) {
		const { id: transactionalId, group: consumerGroupId = "" } = job.options;
		const producer = job
			.client()
			.producer({ transactionalId, createPartitioner: kafkajs.Partitioners.DefaultPartitioner });
		await producer.connect();
		let transaction;
		try {
			for await (const [name, first = "", value = ""] of job.steps) {
				const messages = [{ key: value, value, headers: { key: value } }];
				const topics = [{ topic: job.topic, partitions: [{ partition: 0, offset: first }] }];
				if (name === "begin") transaction = await producer.transaction();
				else if (name === "write") await transaction?.send({ topic: first, messages });
				else if (name === "offset") await transaction?.sendOffsets({ consumerGroupId, topics });
				else if (name === "commit") await transaction?.commit();
				else await transaction?.abort();
				job.report("finished");
			}
		} finally {
			await producer.disconnect();
		}
	},

	create: (job) =>
		administer(job, async (admin) => {
			const topic = { topic: job.topic, numPartitions: Number(job.options.partitions), configEntries: retention(job) };
			// kafkajs fails instead of waiting if a broker does not know the new topic yet. The scenario waits instead.
			if (!(await admin.createTopics({ topics: [topic], waitForLeaders: false }))) throw new Error("the topic exists");
		}),

	grow: (job) =>
		administer(job, (admin) =>
			admin.createPartitions({ topicPartitions: [{ topic: job.topic, count: Number(job.options.partitions) }] }),
		),

	configure: (job) =>
		administer(job, (admin) =>
			admin.alterConfigs({ validateOnly: false, resources: [{ ...resource(job), configEntries: retention(job) }] }),
		),

	describe: (job) =>
		administer(job, async (admin) => {
			const { topics } = await admin.fetchTopicMetadata({ topics: [job.topic] });
			const asked = [{ ...resource(job), configNames: ["retention.ms"] }];
			const { resources } = await admin.describeConfigs({ includeSynonyms: false, resources: asked });
			job.report("topic", topics[0]?.partitions.length, resources[0]?.configEntries[0]?.configValue);
		}),

	delete: (job) => administer(job, (admin) => admin.deleteTopics({ topics: [job.topic] })),
};

/** @param {Job} job @param {string} groupId */
function consumerOf(job, groupId) {
	// Each rebalance and disconnect waits for the pending fetches, by default for five seconds.
	return job.client().consumer({ groupId, maxWaitTimeInMs: 1000 });
}

/** @param {Job} job @param {import("kafkajs").Consumer} consumer @param {import("kafkajs").ConsumerRunConfig} config */
async function follow(job, consumer, config) {
	consumer.on(consumer.events.CRASH, ({ payload }) => payload.restart || job.report("failed", payload.error));
	await consumer.connect();
	await consumer.subscribe({ topics: [job.topic], fromBeginning: true });
	await Promise.all([consumer.run(config), job.stopped]);
}

/**
 * kafkajs repeats a failed commit only after the next message. The returned function commits what is left.
 * @param {import("kafkajs").Consumer} consumer @param {string} topic
 */
function trackCommits(consumer, topic) {
	/** @type {Map<number, string>} */
	const pending = new Map();
	consumer.on(consumer.events.END_BATCH_PROCESS, ({ payload }) => {
		pending.set(payload.partition, String(Number(payload.lastOffset) + 1));
	});
	consumer.on(consumer.events.COMMIT_OFFSETS, ({ payload }) => {
		for (const { partition, offset } of payload.topics.flatMap((it) => it.partitions)) {
			if (pending.get(Number(partition)) === offset) pending.delete(Number(partition));
		}
	});
	consumer.on(consumer.events.GROUP_JOIN, ({ payload }) => {
		for (const partition of pending.keys()) {
			if (!payload.memberAssignment[topic]?.includes(partition)) pending.delete(partition);
		}
	});
	// The commit fails during a rebalance. The messages are then delivered again.
	return () =>
		consumer
			.commitOffsets([...pending].map(([partition, offset]) => ({ topic, partition, offset })))
			.catch(console.error);
}

/**
 * Disconnects when the next fetch starts. If kafkajs is stopped while it replaces its fetchers after a change of the brokers,
 * the new fetchers loop forever and block the whole process.
 * @param {import("kafkajs").Consumer} consumer
 */
async function disconnect(consumer) {
	// Not within the listener, which may run before the other fetchers have started.
	await new Promise((resolve) => consumer.on(consumer.events.FETCH_START, resolve));
	await consumer.disconnect();
}

/** @param {Job} job @param {import("kafkajs").EachMessagePayload} payload */
function report(job, { partition, message: { offset, timestamp, key, value, headers } }) {
	job.report("record", partition, offset, timestamp, key, value, headers?.key);
}

/** @param {Job} job @param {(admin: import("kafkajs").Admin) => Promise<unknown>} action */
async function administer(job, action) {
	const admin = job.client().admin();
	await admin.connect();
	await action(admin).finally(() => admin.disconnect());
}

/** @param {Job} job */
function resource(job) {
	return { type: kafkajs.ConfigResourceTypes.TOPIC, name: job.topic };
}

/** @param {Job} job */
function retention(job) {
	return [{ name: "retention.ms", value: job.options.retention ?? "" }];
}

/** @type {Map<string, Job>} */
const jobs = new Map();
for await (const line of createInterface({ input: process.stdin })) {
	const [id = "", command = "", ...rest] = line.split("\t");
	if (command === "send") {
		const [timestamp, key, value = ""] = rest;
		jobs.get(id)?.messages.push({ timestamp, key, value, headers: { key } });
	} else if (command === "step") {
		jobs.get(id)?.inputs.emit("step", ...rest);
	} else if (command === "stop") {
		jobs.get(id)?.inputs.emit("stop");
		jobs.get(id)?.stop();
	} else {
		const job = new Job(id, rest);
		jobs.set(id, job);
		COMMANDS[command]?.(job).then(
			() => job.report("done"),
			(error) => job.report("failed", JSON.stringify(String(error))),
		);
	}
}
process.exit();
