"""Share groups (KIP-932), with each client that has them."""

import json
import signal
from collections import Counter
from collections.abc import Iterable
from typing import Any

from tests.harktest.cluster import Cluster
from tests.harktest.faults.network import Network
from tests.harktest.http import request
from tests.harktest.kafka_drivers import Job, wait_for_values
from tests.harktest.node import Node
from tests.harktest.processes import run
from tests.harktest.waiting import eventually, expect, expect_none, until

from .apache import shows, tool
from .faults import FAILURE_TIMEOUT, wait_until_missed
from .load import Load, messages, repeated, values_of
from .suite import KafkaWorld, for_each, scenario

CLIENTS = ["java", "confluent-kafka", "franz-go"]
FROM_START = "share.auto.offset.reset=earliest"
# No lock expires on a busy machine, so that a record that comes twice is an error.
LONG_LOCKS = "share.record.lock.duration.ms=600000"


def configure(world: KafkaWorld, cluster: Cluster, group: str, *settings: str) -> None:
    world.driver("java").start("configure-group", cluster.servers, group, settings=",".join(settings)).wait()


def wait_for_totals(cluster: Cluster, queue: str, **expected: int) -> None:
    def check() -> None:
        totals = cluster.group(queue)["queue"]["totals"]
        expect({name: totals[name] for name in expected}, expected, f"the totals of {queue}")

    eventually(check)


def take(cluster: Cluster, topic: str, group: str, count: int) -> list[Any]:
    taken = request(cluster.nodes[1].address, "/take", {"topic": topic, "group": group, "max": count, "timeout_ms": 1000})
    return list(json.loads(taken)["records"])


def acknowledge(cluster: Cluster, group: str, records: list[Any]) -> None:
    request(cluster.nodes[2].address, "/ack", {"group": group, "leases": [it["lease"] for it in records]})


@for_each(CLIENTS)
def acknowledgements(world: KafkaWorld, client: str) -> None:
    """A consumer of two topics accepts, releases and rejects. Failed records reach the dead-letter topic, and are redriven."""
    cluster, group = world.cluster, f"share.{client}"
    topic, other = cluster.create_topic(f"{group}.a", 3), cluster.create_topic(f"{group}.b", 2)
    dead = cluster.create_topic(f"{group}.dead", 1)
    configure(world, cluster, group, FROM_START, LONG_LOCKS, "share.delivery.count.limit=3")
    cluster.hark("group", "reset", group, topic, "--from=earliest")
    cluster.hark("group", "config", group, "--failed-topic", dead)
    accepted, further = messages("accept", 60) + messages("renew", 2), messages("further", 30)
    released, rejected = messages("release", 2), messages("reject", 6)
    sent = accepted + released + rejected
    receipts = world.start("java", "produce", topic, codec="lz4").send(sent).stop().receipts()
    receipts |= world.start("java", "produce", other).send(further).stop().receipts()

    consumer = world.start(client, "share", f"{topic},{other}", group=group, explicit="true")
    expected = [(it, 1) for it in values_of(sent + further)] + [(it, n) for it in values_of(released) for n in (2, 3)]
    wait_for_deliveries(consumer, expected)
    failed = values_of(released + rejected)
    eventually(lambda: expect(sorted(it["message"] for it in cluster.records(dead)), sorted(failed), "dead letters"))
    wait_for_totals(cluster, group, acked=len(accepted), failed=len(failed))

    # A redrive would also pick up the records that fail again while it runs.
    consumer.stop()
    cluster.hark("group", "redrive", group)
    again = world.start(client, "share", topic, group=group, explicit="true")
    wait_for_deliveries(again, [it for it in expected if it[0] in failed])
    records = {(it.message, it.position, it.header) for it in consumer.records() + again.stop().records()}
    expect(records, {(it, receipts[it.value], it.key) for it in sent + further}, "records")


def wait_for_deliveries(consumer: Job, expected: list[tuple[str, int]]) -> None:
    def check() -> None:
        # Raises the consumer's error, if it has failed.
        consumer.records()
        missing = Counter(expected)
        missing.subtract(consumer.deliveries)
        expect({it: count for it, count in missing.items() if count}, {}, f"missing deliveries to {consumer.description}")

    eventually(check)


@scenario()
def with_http_worker(world: KafkaWorld) -> None:
    """Kafka's consumers and an HTTP worker share the jobs of one queue, in the order of each key, without aborted ones."""
    cluster = world.cluster
    topic = group = cluster.create_topic("share.mixed", 3)
    configure(world, cluster, group, LONG_LOCKS, "hark.key.order=true")
    sent = messages("job", 96)
    world.start("java", "produce", topic).send(sent).stop()
    producer = world.start("java", "transact", topic, id=topic, group="unused")
    producer.run("begin", f"write {topic} aborted", "abort", "begin", f"write {topic} committed", "commit").stop()
    held = eventually(lambda: at_least_one(take(cluster, topic, group, 5)))

    consumers = [world.start(client, "share", topic, group=group) for client in CLIENTS]
    keys = {it["key"] for it in held}
    free = [it.value for it in sent if it.key not in keys] + ([] if "committed" in keys else ["committed"])
    wait_for_values(consumers, free)
    wait_for_totals(cluster, group, acked=len(free))
    expect(sorted(all_values(consumers)), sorted(free), "jobs that ran while the worker held their keys")

    acknowledge(cluster, group, held)
    wait_for_totals(cluster, group, acked=len(sent) + 1)
    done = all_values(it.stop() for it in consumers) + [it["message"] for it in held]
    expect(sorted(done), sorted([*values_of(sent), "committed"]), "jobs")
    for consumer in consumers:
        for key in {it.key for it in sent}:
            offsets = [it.position for it in consumer.records() if it.message.key == key]
            expect(offsets, sorted(offsets), f"the order of {key} in {consumer.description}")


def at_least_one(records: list[Any]) -> list[Any]:
    expect(bool(records), True, "a take has records")
    return records


def all_values(consumers: Iterable[Job]) -> list[str]:
    return [value for consumer in consumers for value in consumer.values()]


@scenario()
def stored_batches(world: KafkaWorld) -> None:
    """Each client reads whole batches in each codec, and answers for single records in their middle."""
    cluster = world.cluster
    topic = cluster.create_topic("share.batches", 1)
    for client in CLIENTS:
        configure(world, cluster, f"{topic}.{client}", FROM_START, LONG_LOCKS, "share.delivery.count.limit=2")
    consumers = [world.start(client, "share", topic, group=f"{topic}.{client}", explicit="true") for client in CLIENTS]
    expected: list[tuple[str, int]] = []
    for codec in "none", "gzip", "snappy", "lz4", "zstd", "none":
        prefix = f"{codec}{len(expected)}"
        released = messages(f"release-{prefix}", 2)
        sent = messages(f"early-{prefix}", 80) + released + messages(f"reject-{prefix}", 2) + messages(f"late-{prefix}", 80)
        world.start("confluent-kafka", "produce", topic, codec=codec, idempotent="true").send(sent).stop()
        expected += [(it, 1) for it in values_of(sent)] + [(it, 2) for it in values_of(released)]
        for consumer in consumers:
            wait_for_deliveries(consumer, expected)
    for client, consumer in zip(CLIENTS, consumers, strict=True):
        wait_for_totals(cluster, f"{topic}.{client}", acked=6 * 160, failed=6 * 4)
        consumer.stop()


@scenario()
def through_changes(world: KafkaWorld) -> None:
    """Each client continues through changes of the partitions and the mode."""
    cluster = world.cluster
    topic = cluster.create_topic("share.changes", 2)
    for client in CLIENTS:
        configure(world, cluster, f"{topic}.{client}", FROM_START, "share.heartbeat.interval.ms=500")
    consumers = [world.start(client, "share", topic, group=f"{topic}.{client}", refresh=1000) for client in CLIENTS]
    load = Load(world.start("java", "produce", topic, refresh=1000), "changes")
    changes: list[list[str]] = [[], ["config", "--partitions=4"], ["mode", "gossip"], ["mode", "leader", "--partitions=1"]]
    for change in changes:
        if change:
            cluster.hark("topic", change[0], topic, *change[1:])
        values = load.advance()
        for consumer in consumers:
            wait_for_values([consumer], values)
    acknowledged = load.stop()
    for consumer in consumers:
        wait_for_values([consumer], acknowledged)
        expect_none(repeated(consumer.stop().deliveries), f"deliveries reached {consumer.description} twice")


@scenario(slow=True)
def restored(world: KafkaWorld) -> None:
    """A group of two topics continues in a cluster that was restored from a backup, with its settings and failed records."""
    source, group, backup = world.new_cluster("share-source").start(), "saved", world.directory / "share-backup"
    topics = [source.create_topic(name, 2) for name in ("first", "second")]
    configure(world, source, group, FROM_START, LONG_LOCKS, "share.delivery.count.limit=1")

    def produce(prefix: str) -> list[str]:
        sent = [messages(f"{prefix}-{topic}", 10) for topic in topics]
        for topic, batch in zip(topics, sent, strict=True):
            world.driver("java").start("produce", source.servers, topic).send(batch).stop()
        return [value for batch in sent for value in values_of(batch)]

    def consume(cluster: Cluster, values: list[str]) -> None:
        consumer = world.driver("java").start("share", cluster.servers, ",".join(topics), group=group, explicit="true")
        wait_for_deliveries(consumer, [(it, 1) for it in values])
        expect(sorted(consumer.stop().values()), sorted(values), "the delivered records")

    rejected = produce("reject")
    consume(source, rejected + produce("done"))
    pending = produce("pending")
    source.hark("backup", str(backup))
    target = world.new_cluster("share-target").start()
    target.hark("restore", str(backup))
    consume(target, pending)
    queues = target.nodes[0].get("/admin/groups")["groups"]
    expect([it["queue"]["config"]["max_attempts"] for it in queues], [1, 1], "the delivery limits")
    for queue in queues:
        target.hark("group", "redrive", queue["name"])
    consume(target, rejected)
    for node in *source.nodes, *target.nodes:
        node.signal(signal.SIGKILL)


class Workload:
    """A topic in each mode under load, and a share group of each client that reads both."""

    def __init__(self, world: KafkaWorld, cluster: Cluster) -> None:
        self.cluster = cluster
        topics = [cluster.create_topic("led", 3), cluster.create_topic("gossiped", mode="gossip")]
        for client in CLIENTS:
            configure(world, cluster, client, FROM_START, "share.record.lock.duration.ms=5000", "share.delivery.count.limit=100")
        self.consumers = [world.driver(it).start("share", cluster.servers, ",".join(topics), group=it) for it in CLIENTS]
        self.loads = [Load(world.driver("java").start("produce", cluster.servers, topic), topic) for topic in topics]
        self.recover()

    def continue_without(self, node: Node) -> None:
        """Waits only for the topic in leader mode, because the node may have the only copy of a gossiped message."""
        wait_until_missed(self.cluster, node)
        self._catch_up(self.loads[0])

    def recover(self) -> None:
        self.cluster.wait_until_healthy()
        self._catch_up(*self.loads)

    def stop_and_check(self) -> None:
        for load in self.loads:
            load.stop()

        def unfinished() -> list[bool]:
            queues = [it["queue"] for it in self.cluster.nodes[0].get("/admin/groups")["groups"]]
            return [any(queue[it] for it in ("backlog", "ready", "leased", "failed")) for queue in queues]

        until("all queues are empty", lambda: unfinished() == [False] * 2 * len(CLIENTS))
        for consumer in self.consumers:
            # A gossip topic may deliver a retried batch from two nodes.
            deliveries = [it for it in consumer.stop().deliveries if it[0].startswith("led")]
            expect_none(repeated(deliveries), f"deliveries reached {consumer.description} twice")
        for node in self.cluster.nodes:
            node.signal(signal.SIGKILL)

    def _catch_up(self, *loads: Load) -> None:
        values = [value for load in loads for value in load.advance()]
        for consumer in self.consumers:
            wait_for_values([consumer], values)


@scenario(slow=True)
def kills(world: KafkaWorld) -> None:
    """Each job is done while each node in turn is killed, and then all of them."""
    cluster = world.new_cluster("share-kills").start(FAILURE_TIMEOUT)
    workload = Workload(world, cluster)
    for nodes in *([node] for node in cluster.nodes), cluster.nodes:
        for node in nodes:
            node.signal(signal.SIGKILL)
            node.process.wait()
        if len(nodes) == 1:
            workload.continue_without(nodes[0])
        for node in nodes:
            node.start()
        workload.recover()
    workload.stop_and_check()


@scenario(slow=True)
def partition(world: KafkaWorld) -> None:
    """Consumers continue while each node in turn is cut off from the other nodes, but not from them."""
    cluster = world.new_cluster("share-partition")
    secrets = world.directory / "share-partition-secrets"
    run([world.program, "init", "--any", "--dir", secrets])
    with Network(cluster.nodes) as network:
        workload = Workload(world, cluster.start(FAILURE_TIMEOUT, "--cluster-dir", secrets / "node-any"))
        for node in cluster.nodes:
            with network.isolated(node):
                workload.continue_without(node)
            workload.recover()
        workload.stop_and_check()


@scenario(slow=True)
def tools(world: KafkaWorld) -> None:
    console, groups, configs = "consumer.ConsoleShareConsumer", "consumer.group.ShareGroupCommand", "ConfigCommand"
    topic = world.cluster.create_topic("share-tools", 1)
    group, entity = "--group workers", "--entity-type groups --entity-name workers"
    tool(world, configs, f"--alter {entity} --add-config {FROM_START},share.delivery.count.limit=7,hark.key.order=true")
    tool(world, configs, f"--alter {entity} --delete-config hark.key.order")
    shows(world, configs, f"--describe {entity}", FROM_START, "limit=7", r"\A(?![\s\S]*(hark.key.order|lock.duration))")
    shows(world, configs, "--describe --entity-type groups --all", "workers", "share.record.lock.duration.ms=30000")
    tool(world, "ConsoleProducer", f"--topic {topic}", "one\ntwo\nthree\n")
    expect(tool(world, console, f"--topic {topic} {group} --max-messages 3"), "one\ntwo\nthree\n", "console")
    shows(world, groups, "--list --state", r"(?m)^workers\s+Empty$")
    shows(world, groups, f"--describe {group}", rf"workers\s+{topic}\s+0\s+3\s+0\s")

    tool(world, groups, f"--reset-offsets {group} --topic {topic} --to-earliest --execute")
    shows(world, groups, f"--describe {group} --offsets --verbose", rf"workers\s+{topic}\s+0\s+\S+\s+0\s+3\s")
    expect(tool(world, console, f"--topic {topic} {group} --max-messages 3 --reject"), "one\ntwo\nthree\n", "after a reset")
    wait_for_totals(world.cluster, "workers", failed=3)

    consumer = world.start("java", "share", topic, group="workers")
    shows(world, groups, f"--describe {group} --members --verbose", rf"/127.0.0.1\s.*\s{topic}:0\s")
    shows(world, groups, f"--describe {group} --state", r"\sStable\s+1\s")
    consumer.stop()
    shows(world, groups, f"--delete-offsets {group} --topic {topic}", "Successful")
    shows(world, groups, f"--describe {group}", rf"\A(?![\s\S]*{topic})")
    shows(world, groups, f"--delete {group}", "was successful")
    shows(world, groups, "--list", r"\A(?![\s\S]*workers)")
