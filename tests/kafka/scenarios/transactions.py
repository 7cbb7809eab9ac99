"""Transactions of every client, on the shared cluster."""

import re

from tests.harktest.cluster import Cluster
from tests.harktest.kafka_drivers import Job, wait_for_values
from tests.harktest.processes import run
from tests.harktest.waiting import Failure, eventually, expect

from .load import messages, values_of
from .one_model import KCAT
from .suite import ALL_CLIENTS, KafkaWorld, for_each, scenario

# These clients only read. kafka-go has no transactional producer, and kcat has one transaction for its whole input.
WRITERS = {"kcat": "confluent-kafka", "kafka-go": "franz-go"}


@for_each(ALL_CLIENTS)
def commit_abort_fence(world: KafkaWorld, client: str) -> None:
    """Messages in two topics and an offset take effect at a commit, and never after an abort or from a fenced producer."""
    cluster = world.cluster
    name = f"transactions.{client}"
    source = world.once("transactions.source", lambda: create_source(world))
    topics = [cluster.create_topic(f"{name}.{n}", 1) for n in range(2)]
    reader = world.start(client, "read", topics[0], isolation="read_committed")

    def producer(group: str) -> Job:
        return world.start(WRITERS.get(client, client), "transact", source, id=name, group=group)

    def begin_with(value: str) -> list[str]:
        return ["begin", *(f"write {topic} {value}" for topic in topics)]

    def state() -> tuple[list[list[str]], list[int]]:
        return [poll_to_end(cluster, topic) for topic in topics], committed_offsets(cluster, name)

    first = producer(name).run(*begin_with("first"), "offset 1")
    expect((state(), reader.values()), (([[], []], []), []), "messages and offsets of an open transaction")
    first.run("commit")
    eventually(lambda: expect(state(), ([["first"]] * 2, [1]), "messages and offsets after the commit"))
    first.run(*begin_with("aborted"), "offset 2", "abort", *begin_with("fenced"))
    second = producer(f"{name}.second").run(*begin_with("second"), "commit")
    expect_fenced(first)
    second.run(*begin_with("last"), "abort").stop()

    # Both topics now end with an aborted message and its marker.
    committed = ["first", "second"]
    eventually(lambda: expect(state(), ([committed] * 2, [1]), "messages and offsets at the end"))
    stored = kcat_to_end(cluster, topics[1], "read_uncommitted")
    expect(stored, ["first", "aborted", "fenced", "second", "last"], "messages for read_uncommitted")
    expect(kcat_to_end(cluster, topics[1]), committed, "messages for read_committed")
    expect([it["message"] for it in cluster.records(topics[1])], committed, "messages for a subscriber that stops at the end")

    late_reader = world.start(client, "read", topics[1], isolation="read_committed")
    for topic, job in zip(topics, [reader, late_reader], strict=True):
        wait_for_values([job], committed)
        cluster.hark("pub", topic, "--key=key", "--header=key=key", text="plain")
        wait_for_values([job], ["plain"])
        expect(job.stop().values(), [*committed, "plain"], f"messages of {job.description}")


@scenario()
def kcat_input(world: KafkaWorld) -> None:
    """kcat writes its input in one transaction."""
    topic = world.cluster.create_topic("transactions.input", 3)
    sent = messages("input", 24)
    lines = "".join(f"{it.key}:{it.value}\n" for it in sent)
    run([*KCAT, "-b", world.cluster.servers, "-t", topic, "-PK:", f"-Xtransactional.id={topic}"], lines)
    eventually(lambda: expect(sorted(kcat_to_end(world.cluster, topic)), sorted(values_of(sent)), "committed messages"))


def create_source(world: KafkaWorld) -> str:
    topic = world.cluster.create_topic("transactions.source", 1)
    world.cluster.hark("pub", topic, text="one\ntwo\n")
    return topic


def expect_fenced(producer: Job) -> None:
    try:
        producer.run("commit")
    except Failure:
        expect(bool(re.search("(?i)fence|old epoch", producer.error or "")), True, f"fencing is the cause in {producer.error}")
    else:
        raise Failure(f"{producer.description} committed after it was fenced")


def committed_offsets(cluster: Cluster, group: str) -> list[int]:
    if group not in [it["name"] for it in cluster.nodes[0].get("/admin/groups")["groups"]]:
        return []
    return [commit["offset"] for commit in cluster.group(group)["commits"]]


def poll_to_end(cluster: Cluster, topic: str) -> list[str]:
    values: list[str] = []
    position = "from=earliest"
    while (response := cluster.nodes[0].get(f"/poll?topic={topic}&{position}&timeout_ms=0"))["records"]:
        values += [it["message"] for it in response["records"]]
        position = f"cursor={response['cursor']}"
    return values


def kcat_to_end(cluster: Cluster, topic: str, isolation: str = "read_committed") -> list[str]:
    """Returns the values in a topic. kcat exits only when its position equals the end of each partition."""
    return run([*KCAT, "-b", cluster.servers, "-t", topic, "-Ceq", f"-Xisolation.level={isolation}"]).splitlines()


def end_offsets(cluster: Cluster, topic: str, partitions: int, isolation: str) -> list[int]:
    queries = [f"-t{topic}:{partition}:-1" for partition in range(partitions)]
    lines = run([*KCAT, "-b", cluster.servers, "-Q", *queries, f"-Xisolation.level={isolation}"]).splitlines()
    return [int(line.split()[-1]) for line in sorted(lines)]
