"""Idempotent producers and consumer groups on clusters of their own, while nodes fail."""

import signal
from collections import defaultdict
from collections.abc import Iterable

import pytest

from tests.harktest.cluster import Cluster
from tests.harktest.faults.network import Network
from tests.harktest.kafka_drivers import Position, wait_for_values
from tests.harktest.node import Node
from tests.harktest.options import OPTIONS
from tests.harktest.processes import run
from tests.harktest.waiting import Failure, NotYet, eventually, expect, expect_none, until

from .load import Load, repeated, values_of
from .suite import KafkaWorld, scenario

CLIENTS = ["java", "confluent-kafka", "franz-go"]
# Longer than a stall of the machine, so that only the node under test counts as failed.
FAILURE_TIMEOUT = "--failure-timeout=4s"


class Traffic:
    """One topic, with a producer and a consumer group of each client. In leader mode, each has a second group with KIP-848."""

    def __init__(self, world: KafkaWorld, cluster: Cluster, mode: str) -> None:
        self.cluster = cluster
        self.mode = mode
        self.topic = cluster.create_topic(mode, 3 if mode == "leader" else None, mode)
        drivers = [world.driver(client) for client in CLIENTS]
        self.loads = [Load(it.start("produce", cluster.servers, self.topic, idempotent="true"), it.name) for it in drivers]
        self.consumers = [it.start("consume", cluster.servers, self.topic, group=f"{mode}.{it.name}") for it in drivers]
        if mode == "leader":
            self.consumers += [
                it.start("consume", cluster.servers, self.topic, group=f"reconciled.{it.name}", protocol="consumer")
                for it in drivers
            ]

    def wait_for_producers(self) -> list[str]:
        return [value for load in self.loads for value in load.advance()]

    def wait_for_consumers(self) -> None:
        values = self.wait_for_producers()
        for consumer in self.consumers:
            wait_for_values([consumer], values)

    def stop_and_check(self) -> None:
        receipts = {value: position for load in self.loads for value, position in load.stop().items()}
        named = {position: value for value, position in receipts.items()}
        for consumer in self.consumers:
            wait_for_values([consumer], receipts)
            # After a rebalance a message may come again, but from the same position.
            positions = {(record.message.value, record.position) for record in consumer.stop().records()}
            # In a gossip topic, a batch that was retried on a second node may come once from each node's partition.
            copies = repeated((value, at.partition) if self.mode == "gossip" else value for value, at in positions)
            expect_none(copies, f"messages reached {consumer.description} from two positions")
            if self.mode == "leader":
                expect_none(positions ^ set(receipts.items()), "messages are not where their receipts say")
            expect_none([it for it, at in positions if named.get(at, it) != it], "messages are at the receipts of others")

        def check_stored() -> None:
            stored = [it["message"] for it in self.cluster.records(self.topic)]
            expect_none(set(receipts).symmetric_difference(stored), f"messages of {self.topic} are lost or unknown")
            expect_none(repeated(stored), f"messages of {self.topic} are stored twice")

        eventually(check_stored)
        if self.mode == "leader":
            for load in self.loads:
                check_order(receipts[value] for value in values_of(load.sent))


def check_order(positions: Iterable[Position]) -> None:
    offsets = defaultdict(list)
    for partition, offset in positions:
        offsets[partition].append(offset)
    for partition, in_order_of_sending in offsets.items():
        expect(in_order_of_sending, sorted(in_order_of_sending), f"offsets of one producer in partition {partition}")


class Workload:
    """Traffic in both modes."""

    def __init__(self, world: KafkaWorld, cluster: Cluster) -> None:
        self.cluster = cluster
        self.topics = [Traffic(world, cluster, mode) for mode in ("leader", "gossip")]
        self.recover()

    def wait_for_producers(self) -> None:
        for traffic in self.topics:
            traffic.wait_for_producers()

    def recover(self) -> None:
        self.cluster.wait_until_healthy()
        for traffic in self.topics:
            traffic.wait_for_consumers()

    def restart(self, node: Node) -> None:
        node.stop()
        node.start()
        self.cluster.wait_until_healthy()
        self.wait_for_producers()

    def stop_and_check(self) -> None:
        for traffic in self.topics:
            traffic.stop_and_check()
        for node in self.cluster.nodes:
            node.signal(signal.SIGKILL)


def busiest(cluster: Cluster) -> Node:
    """Returns the node that leads the most partitions of the topic in leader mode."""
    leaders = [it["leader"] for it in eventually(lambda: cluster.nodes[0].get("/replicas/leader"))["partitions"]]
    return cluster.nodes[max(range(3), key=leaders.count)]


def wait_until_missed(cluster: Cluster, node: Node) -> None:
    until("the other nodes notice the failure", lambda: all(it.alive() < 3 for it in cluster.nodes if it is not node))


def expect_too_few_replicas(cluster: Cluster, topic: str) -> None:
    try:
        run(["kcat", "-b", cluster.servers, "-t", topic, "-P", "-X", "retries=0", "-X", "message.timeout.ms=10000"], "refused\n")
    except NotYet as error:
        expect("Not enough in-sync replicas" in str(error), True, f"the cause in {error}")
    else:
        raise Failure("a partition below its minimum ISR size acknowledged a message")


@scenario()
def kill_pause_restart(world: KafkaWorld) -> None:
    """Nothing is lost or stored twice under the faults of `hark verify`: a kill, a pause, and a rolling restart."""
    cluster = world.new_cluster("faults").start(FAILURE_TIMEOUT)
    workload = Workload(world, cluster)

    cluster.create_topic("strict", 1)
    cluster.change("topic", "config", "strict", "--min-isr=3")
    node = busiest(cluster)
    node.signal(signal.SIGKILL)
    node.process.wait()
    workload.wait_for_producers()
    eventually(lambda: expect_too_few_replicas(cluster, "strict"))
    node.start()
    workload.recover()

    # Requests that wait in the paused node arrive after another node has taken over.
    node = busiest(cluster)
    node.signal(signal.SIGSTOP)
    wait_until_missed(cluster, node)
    node.signal(signal.SIGCONT)
    workload.recover()

    for node in cluster.nodes:
        workload.restart(node)
    workload.stop_and_check()


@scenario(slow=True)
def partition(world: KafkaWorld) -> None:
    """Clients continue while each node in turn is cut off from the other nodes, but not from the clients."""
    cluster = world.new_cluster("partition")
    # Nodes that listen on other addresses than loopback need a certificate.
    secrets = world.directory / "partition-secrets"
    run([world.program, "init", "--any", "--dir", secrets])
    with Network(cluster.nodes) as network:
        workload = Workload(world, cluster.start(FAILURE_TIMEOUT, "--cluster-dir", secrets / "node-any"))
        for node in cluster.nodes:
            with network.isolated(node):
                wait_until_missed(cluster, node)
                workload.wait_for_producers()
                workload.topics[0].wait_for_consumers()
            workload.recover()
        workload.stop_and_check()


@scenario(slow=True)
def upgrade(world: KafkaWorld) -> None:
    """Kafka clients start on the first upgraded node, and run through the rest of a rolling upgrade. Then new features work."""
    if not OPTIONS.upgrade_from:
        pytest.skip("needs --upgrade-from")

    cluster = Cluster(OPTIONS.upgrade_from, world.directory, "upgrade").start()
    topic = cluster.create_topic("upgrade", 3)
    before = [f"before-{n}" for n in range(30)]
    for n in range(3):
        cluster.hark("pub", topic, f"--partition={n}", "--key=key", "--header=key=key", text="\n".join(before[n::3]))

    def upgrade_node(node: Node) -> None:
        node.stop()
        node.program = world.program
        node.start()
        cluster.wait_until_healthy()

    upgrade_node(cluster.nodes[0])
    drivers = [world.driver(client) for client in CLIENTS]
    first = cluster.nodes[0].address
    loads = [Load(it.start("produce", first, topic, idempotent="true"), it.name) for it in drivers]
    readers = [it.start("read", first, topic) for it in drivers]
    for node in cluster.nodes[1:]:
        values = [value for load in loads for value in load.advance()]
        in_first_partition = {value for load in loads for value, at in load.producer.receipts().items() if at.partition == 0}
        for reader in readers:
            wait_for_values([reader], [*before[::3], *in_first_partition.intersection(values)])
        upgrade_node(node)
    consumers = [it.start("consume", first, topic, group=it.name) for it in drivers]
    consumers += [it.start("consume", first, topic, group=f"reconciled.{it.name}", protocol="consumer") for it in drivers]
    world.driver("java").start("configure-group", first, "shared", settings="share.auto.offset.reset=earliest").wait()
    consumers.append(world.driver("java").start("share", first, topic, group="shared"))
    producer = world.driver("java").start("transact", first, topic, id="upgrade", group="unused")
    producer.run("begin", f"write {topic} committed", "commit").stop()
    for load in loads:
        load.advance()
    expected = [*before, "committed", *(value for load in loads for value in load.stop())]
    for consumer in consumers:
        wait_for_values([consumer], expected)
    for job in *readers, *consumers:
        expect_none(repeated(job.stop().values()), f"messages reached {job.description} twice")
    expect(sorted(it["message"] for it in eventually(lambda: cluster.records(topic))), sorted(expected), "stored messages")
