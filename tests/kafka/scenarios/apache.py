"""Programs from Apache Kafka's own jars. They take too much processor time for every run of the tests."""

import json
import re
import shutil
import subprocess
from collections import Counter
from pathlib import Path

from tests.harktest import processes
from tests.harktest.cluster import Cluster
from tests.harktest.http import request
from tests.harktest.kafka_drivers import java, wait_for_values
from tests.harktest.ports import free_address
from tests.harktest.processes import NICE, Command, run
from tests.harktest.waiting import Failure, NotYet, eventually, expect, until

from .load import messages, values_of
from .manual import code_block
from .suite import KafkaWorld, scenario
from .transactions import end_offsets, expect_fenced, kcat_to_end

TOOLS = "org.apache.kafka.tools"


def program(main: str, *arguments: str | Path, libraries: str = "apache") -> Command:
    return [*NICE, *java(libraries, main, *arguments)]


def tool(world: KafkaWorld, name: str, arguments: str, text: str = "") -> str:
    return run(program(f"{TOOLS}.{name}", "--bootstrap-server", world.cluster.servers, *arguments.split()), text)


def shows(world: KafkaWorld, name: str, arguments: str, *patterns: str) -> None:
    """Waits until the tool's output matches all patterns. The node that the tool asks may lag behind a change."""

    def check() -> None:
        output = tool(world, name, arguments)
        for pattern in patterns:
            if not re.search(pattern, output):
                raise NotYet(f"{name} {arguments} does not show {pattern}:\n{output}")

    eventually(check)


def properties(world: KafkaWorld, name: str, settings: dict[str, object]) -> Path:
    path = world.directory / f"{name}.properties"
    path.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
    return path


@scenario(slow=True)
def topics_and_configs(world: KafkaWorld) -> None:
    topics, configs = "TopicCommand", "ConfigCommand"
    tool(world, topics, "--create --topic tools --partitions 2 --replication-factor 3 --config retention.ms=3600000")
    world.cluster.wait_for_topic("tools")
    tool(world, topics, "--alter --topic tools --partitions 3")
    shows(
        world,
        topics,
        "--describe --topic tools",
        r"PartitionCount: 3\s+ReplicationFactor: 3",
        "retention.ms=3600000",
        r"Isr: \d,\d,\d",
    )
    tool(world, configs, "--alter --topic tools --add-config cleanup.policy=compact --delete-config retention.ms")
    shows(world, configs, "--describe --topic tools", "cleanup.policy=compact", r"\A(?![\s\S]*retention.ms=3600000)")
    shows(world, configs, "--describe --broker 0 --all", "num.partitions=1")
    shows(world, topics, "--list", r"(?m)^tools$")
    shows(world, "reassign.ReassignPartitionsCommand", "--list", "No partition reassignments found")
    tool(world, "LeaderElectionCommand", "--election-type preferred --all-topic-partitions")
    tool(world, topics, "--delete --topic tools")
    until("the topic is gone", lambda: "tools" not in world.cluster.nodes[0].topics())


@scenario(slow=True)
def console_and_groups(world: KafkaWorld) -> None:
    consumer, groups = "consumer.ConsoleConsumer", "consumer.group.ConsumerGroupCommand"
    topic = world.cluster.create_topic("console", 1)
    tool(world, "ConsoleProducer", f"--topic {topic}", "one\ntwo\nthree\n")
    expect(tool(world, consumer, f"--topic {topic} --group console --from-beginning --max-messages 2"), "one\ntwo\n", "console")
    shows(world, groups, "--list", r"(?m)^console$")
    shows(world, groups, "--describe --group console", r"console\s+console\s+0\s+2\s+3\s+1\s")
    tool(world, groups, f"--reset-offsets --group console --topic {topic} --to-offset 1 --execute")
    expect(tool(world, consumer, f"--topic {topic} --group console --max-messages 2"), "two\nthree\n", "console after a reset")
    tool(world, groups, "--delete --group console")
    expect("console" in [it["name"] for it in world.cluster.nodes[0].get("/admin/groups")["groups"]], False, "the group exists")

    subscriber = processes.start(
        world.cluster.command("sub", topic, "--group=http", "--consumer=one"), world.directory / "http.log"
    )
    world.cluster.wait_for_members("http", 1, 1)
    shows(world, groups, "--describe --group http --members --verbose", r"\sconsole:0\s")
    processes.stop(subscriber)


@scenario(slow=True)
def users_and_acls(world: KafkaWorld) -> None:
    """A user and a rule that Kafka's tools create let a client in."""
    topic = world.cluster.create_topic("private.bob", 1)
    rule = "--allow-principal User:bob --operation Write --topic private.b --resource-pattern-type prefixed"
    tool(world, "ConfigCommand", "--alter --user bob --add-config SCRAM-SHA-512=[password=battery-staple]")
    tool(world, "AclCommand", f"--add {rule}")
    shows(world, "AclCommand", "--list --principal User:bob", r"name=private.b, patternType=PREFIXED", "operation=WRITE")
    login = {"mechanism": "SCRAM-SHA-512", "user": "bob", "password": "battery-staple"}
    world.start("java", "produce", topic, **login).send(messages("bob", 1)).stop()
    expect([it["message"] for it in world.cluster.records(topic)], ["bob-0"], "stored messages")
    tool(world, "AclCommand", f"--remove --force {rule}")
    until("the rule is gone", lambda: "bob" not in world.cluster.hark("acl", "list"))


@scenario(slow=True)
def transactions(world: KafkaWorld) -> None:
    """The tool shows an open transaction, does not take it for a hanging one, and aborts it."""
    name = "TransactionsCommand"
    topic = world.cluster.create_topic("invoices", 1)
    producer = world.start("java", "transact", topic, id="billing", group="unused", timeout=900_000)
    producer.run("begin", f"write {topic} committed", "commit", "begin", f"write {topic} open")
    listed = re.search(r"(?m)^billing\s+(\d)\s+(\d+)\s+Ongoing\s*$", output := tool(world, name, "list"))
    if not listed:
        raise Failure(f"the open transaction is not listed:\n{output}")
    coordinator, producer_id = listed.groups()
    describe, producers = "describe --transactional-id billing", f"describe-producers --topic {topic} --partition 0"
    shows(
        world, name, describe, rf"(?m)^{coordinator}\s+billing\s+{producer_id}\s+1\s+Ongoing\s+900000\s+\d+\s+\d+\s+{topic}-0\s*$"
    )
    # The first message and its marker precede the open transaction.
    shows(world, name, producers, rf"(?m)^{producer_id}\s+1\s+-?\d+\s+0\s+\d+\s+2\s*$")
    # With a limit of zero every open transaction is a candidate, which the tool then looks up at the coordinator.
    shows(world, name, f"find-hanging --topic {topic} --max-transaction-timeout 0", r"\ATopic\s.*\n\Z")
    world.cluster.hark("pub", topic, text="plain")
    expect(kcat_to_end(world.cluster, topic), ["committed"], "messages before the open transaction")
    ends = [end_offsets(world.cluster, topic, 1, it) for it in ("read_committed", "read_uncommitted")]
    expect(ends, [[2], [4]], "last stable offset and high watermark")

    tool(world, name, "forceTerminateTransaction --transactionalId billing")
    eventually(lambda: expect(kcat_to_end(world.cluster, topic), ["committed", "plain"], "messages after the abort"))
    shows(world, name, describe, rf"\sbilling\s+{producer_id}\s+\d+\s+(Empty|CompleteAbort)\s")
    shows(world, name, producers, rf"(?m)^{producer_id}\s.*\sNone\s*$")
    expect_fenced(producer)


@scenario(slow=True)
def streams(world: KafkaWorld) -> None:
    """A word count continues after a restart, first with its local state and then from the changelog alone."""
    cluster = world.cluster
    cluster.create_topic("text", 3)
    cluster.create_topic("counts", 3)
    state = world.directory / "streams-state"
    expected: Counter[str] = Counter()
    for number, text in enumerate(["to be or\nnot to be", "to see or\nnot", "to be\nseen"]):
        if number == 2:
            shutil.rmtree(state)
        application = processes.start(
            program("WordCount", cluster.servers, state, "at_least_once"), world.directory / "streams.log"
        )
        cluster.hark("pub", "text", text=text)
        expected.update(text.split())
        eventually(lambda: expect({it["key"]: int(it["message"]) for it in cluster.records("counts")}, dict(expected), "counts"))
        processes.stop(application)
    expect(cluster.nodes[0].get("/admin/topics/word-count-words-changelog")["config"]["cleanup"], "compact", "changelog")


@scenario(slow=True)
def connect(world: KafkaWorld) -> None:
    """Two workers copy a file through a topic. The second takes over the connectors and their offsets from the first."""
    source, sink = world.directory / "source.txt", world.directory / "sink.txt"
    source.write_text("one\ntwo\n")
    sink.touch()
    world.cluster.create_topic("lines", 1)
    addresses = [free_address(), free_address()]
    workers = [start_worker(world, world.cluster, f"connect-{n}", address) for n, address in enumerate(addresses)]
    for address in addresses:
        eventually(lambda: request(address, "/health"))  # noqa: B023 - called before the next iteration
    connectors = {
        "source": {"connector.class": "FileStreamSource", "file": str(source), "topic": "lines"},
        "sink": {"connector.class": "FileStreamSink", "file": str(sink), "topics": "lines"},
    }
    for name, config in connectors.items():
        eventually(lambda: request(addresses[0], f"/connectors/{name}/config", config, method="PUT"))  # noqa: B023 - as above
    eventually(lambda: expect(sink.read_text(), "one\ntwo\n", "the sink's file"))

    def task_owner(connector: str) -> str:
        tasks = json.loads(request(addresses[1], f"/connectors/{connector}/status"))["tasks"]
        expect([task["state"] for task in tasks], ["RUNNING"], f"tasks of {connector}")
        return str(tasks[0]["worker_id"])

    processes.stop(workers[addresses.index(eventually(lambda: task_owner("source")))])
    with source.open("a") as file:
        file.write("three\n")
    eventually(lambda: expect(sink.read_text(), "one\ntwo\nthree\n", "the sink's file"))
    for worker in workers:
        processes.stop(worker)


def start_worker(
    world: KafkaWorld,
    cluster: Cluster,
    name: str,
    address: str,
    converter: str = "storage.StringConverter",
    libraries: str = "connect",
) -> subprocess.Popen[str]:
    settings: dict[str, object] = {
        "bootstrap.servers": cluster.servers,
        "group.id": "connect",
        "listeners": f"http://{address}",
        "plugin.discovery": "service_load",
        "scheduled.rebalance.max.delay.ms": 0,
        **{f"{part}.converter": f"org.apache.kafka.connect.{converter}" for part in ("key", "value")},
        **{f"{kind}.storage.topic": f"connect-{kind}" for kind in ("config", "offset", "status")},
    }
    main = "org.apache.kafka.connect.cli.ConnectDistributed"
    return processes.start(program(main, properties(world, name, settings), libraries=libraries), world.directory / f"{name}.log")


@scenario(slow=True)
def mirror_maker(world: KafkaWorld) -> None:
    """The manual's migration copies the committed records of a topic from a Kafka broker, and a group continues on Hark."""
    kafka, broker = start_kafka(world)
    client = world.driver("java")
    client.start("create", kafka, "orders", partitions=3, retention=3_600_000).wait()
    older, newer, pending = messages("older", 60), messages("newer", 60), messages("pending", 60)
    receipts = client.start("produce", kafka, "orders").send(older).stop().receipts()

    printed = code_block("kafka.md", "clusters=kafka,hark")
    printed = printed.replace("kafka:9092", kafka).replace("hark:9092", world.cluster.servers)
    settings: dict[str, object] = {"plugin.discovery": "service_load"}
    settings.update((name, value) for name, _, value in (line.partition("=") for line in printed.splitlines()))
    main = "org.apache.kafka.connect.mirror.MirrorMaker"
    command = program(main, properties(world, "mirror", settings), libraries="connect")
    mirror = processes.start(command, world.directory / "mirror.log")
    eventually(lambda: expect(len(world.cluster.records("orders")), len(older), "copied messages"))
    receipts |= client.start("produce", kafka, "orders", codec="zstd").send(newer).stop().receipts()
    producer = client.start("transact", kafka, "orders", id="billing", group="unused")
    producer.run("begin", "write orders aborted", "abort", "begin", "write orders committed", "commit")
    producer.stop()
    consumer = client.start("consume", kafka, "orders", group="billing", isolation="read_committed")
    wait_for_values([consumer], [*receipts, "committed"])
    consumer.stop()

    def expect_copy() -> None:
        copied = {it["message"]: it for it in world.cluster.records("orders")}
        expect(sorted(copied), sorted([*receipts, "committed"]), "copied messages")
        for message in older + newer:
            it = copied[message.value]
            fields = (it["partition"], it["offset"], it["timestamp"], it["key"], it["message"])
            expect(fields, (*receipts[message.value], *message), "a copied message")
        expect(sum(it["offset"] for it in world.cluster.group("billing")["commits"]), len(copied), "copied commits")

    eventually(expect_copy)
    processes.stop(mirror)
    processes.stop(broker)
    expect(world.start("java", "describe", "orders").topic(), (3, 3_600_000), "the copied topic")
    shows(world, "TopicCommand", "--describe --topic orders", "ReplicationFactor: 3")
    world.start("java", "produce", "orders").send(pending).stop()
    consumer = world.start("java", "consume", "orders", group="billing")
    wait_for_values([consumer], values_of(pending))
    expect(sorted(consumer.stop().values()), sorted(values_of(pending)), "messages after the migration")


def start_kafka(world: KafkaWorld) -> tuple[str, subprocess.Popen[str]]:
    address, controller = free_address(), free_address()
    settings: dict[str, object] = {
        "process.roles": "broker,controller",
        "node.id": 1,
        "listeners": f"PLAINTEXT://{address},CONTROLLER://{controller}",
        "controller.listener.names": "CONTROLLER",
        "controller.quorum.bootstrap.servers": controller,
        "log.dirs": world.directory / "kafka-data",
        "offsets.topic.num.partitions": 1,
        "offsets.topic.replication.factor": 1,
        "transaction.state.log.num.partitions": 1,
        "transaction.state.log.replication.factor": 1,
        "transaction.state.log.min.isr": 1,
    }
    file = properties(world, "kafka", settings)
    run(program("kafka.tools.StorageTool", "format", "--standalone", "-t", "MkU3OEVBNTcwNTJENDM2Qg", "-c", file))
    broker = processes.start(program("kafka.Kafka", file), world.directory / "kafka.log")
    until("Kafka has started", lambda: json.loads(run(["kcat", "-LJ", "-b", address]))["brokers"])
    return address, broker
