"""Floods of the state of topics and their clients. The bounds are those of docs/decisions/2026-12-29-memory.md."""

import json
import time

from tests.harktest.waiting import expect

from .connection import Connection, commit, first_batch, http_request, new_producer, offsets, produce
from .flood import FACTOR, NDJSON, Check, create_topics, expect_between, expect_refusal, flood, group_count, long_name
from .node import MIB, LimitedNode
from .suite import scenario


@scenario()
def history(node: LimitedNode) -> Check:
    """More topics and groups have traffic than get a history. Filling each series would take 15 minutes."""
    topics_max, groups_max = 277, 832
    topics, groups = create_topics(node, FACTOR * topics_max), FACTOR * groups_max
    positions = offsets(topics[:1], 1, 0)
    flood(node, groups, lambda connection, it: commit(connection, f"g{it}", positions))
    # Groups are sampled every 15 seconds.
    rounds = 4
    for _ in range(rounds):
        flood(node, len(topics), lambda connection, it: connection.post("/publish", topic=topics[it], message="x"))
        time.sleep(4)

    with node.connect() as connection:
        # A topic without a history has rates of zero.
        rates = (connection.get(f"/admin/history?topic={it}")["samples"] for it in topics)
        with_rates = sum(any(it["rates"]["records_published"] for it in samples) for samples in rates)
        with_lags = sum(bool(connection.get(f"/admin/history?group=g{it}")["samples"]) for it in range(groups))
    expect_between(with_rates, topics_max - 5, topics_max, "topics with a history")
    expect_between(with_lags, groups_max - 5, groups_max, "groups with a history")

    def check() -> None:
        expect(group_count(node), groups, "groups")
        expect(_records(node), rounds * len(topics), "records")

    return check


@scenario()
def producers(node: LimitedNode) -> Check:
    """Each new idempotent producer writes a record to 500 partitions."""
    partitions, budget = 500, 48 * MIB
    create_topics(node, 1, partitions=partitions)
    with node.connect() as connection:
        spare, *ids = [new_producer(connection) for _ in range(1 + FACTOR * budget // (64 * partitions))]

    def send(producer: int) -> bytes:
        return node.http(http_request("POST", f"/topics/t0/batches?partition={partitions - 1}", first_batch(producer)))

    def step(connection: Connection, number: int) -> None:
        # Kafka's response has only a code. Ask early, because producers that are silent for five minutes make room.
        if number == 2 * len(ids) // FACTOR:
            expect_refusal(lambda: send(spare), "busy.*producers")
        produce(connection, "t0", partitions, ids[number])

    accepted = flood(node, len(ids), step, refusal="Kafka error", connections=4)
    expect_between(node.metric('hark_memory_bytes{for="producers"}'), budget // 2, budget, "the memory of producers")
    records = _records(node)

    def check() -> None:
        expect(json.loads(send(ids[accepted[-1]])).get("duplicate"), True, "a retry is recognized")
        expect(_records(node), records, "records")

    return check


@scenario()
def message_ids(node: LimitedNode) -> Check:
    create_topics(node, 1)
    lines = b"".join(b'{"id":"#-%d","message":"x"}\n' % it for it in range(1000))

    def step(connection: Connection, number: int) -> None:
        connection.http(http_request("POST", "/topics/t0/records", lines.replace(b"#", b"%d" % number), NDJSON))

    accepted = flood(node, FACTOR * 1100, step, refusal="busy.*ids", connections=4)
    records = _records(node)
    expect_between(records, 1000 * len(accepted), 1_300_000, "records")

    def check() -> None:
        receipt = node.post("/publish", topic="t0", id=f"{accepted[-1]}-0", message="x")
        expect(receipt.get("duplicate"), True, "a retry is recognized")
        expect(_records(node), records, "records")

    return check


@scenario()
def keys(node: LimitedNode) -> Check:
    """Each compacted topic has more keys than all indexes hold, and gets lookups."""
    budget, chunks, each = 64 * MIB, 140, 10_000
    topics = create_topics(node, FACTOR, config={"cleanup": "compact"})
    lines = b"".join(b'{"key":"#-%d","message":"#"}\n' % it for it in range(each))

    def step(connection: Connection, number: int) -> None:
        chunk, topic = divmod(number, FACTOR)
        connection.http(http_request("POST", f"/topics/{topics[topic]}/records", lines.replace(b"#", b"%d" % chunk), NDJSON))

    def look_up(connection: Connection, number: int) -> None:
        chunk = number // FACTOR * (chunks - 1)
        found = connection.get(f"/topics/{topics[number % FACTOR]}/last?key={chunk}-7")
        expect(found["record"]["message"], str(chunk), "the value of a key")

    def check() -> None:
        flood(node, 2 * FACTOR, look_up, connections=2)
        expect_between(node.metric('hark_memory_bytes{for="keys"}'), budget // 2, budget, "the memory of indexes")

    flood(node, FACTOR * chunks, step, connections=4)
    check()
    return check


@scenario()
def publishers(node: LimitedNode) -> Check:
    """Each publish has a new agent. There are enough topics that the limit of the node applies, not that of a topic."""
    topics, count = create_topics(node, 400), FACTOR * 10_000

    def step(connection: Connection, number: int) -> None:
        path = f"/topics/{topics[number % len(topics)]}/records"
        connection.http(http_request("POST", path, b"x", f"user-agent: {long_name('agent', number)}"))

    flood(node, count, step)
    expect_between(node.metric("hark_topic_publishers"), 8500, 10_000, "recent publishers")
    return lambda: expect(_records(node), count, "records")


@scenario()
def missing_topics(node: LimitedNode) -> Check:
    """The node is subscribed to topics that do not exist."""

    def subscribe(connection: Connection, number: int) -> None:
        connection.post("/subscribe", topic=long_name("missing", number))

    accepted = flood(node, FACTOR * 1000, subscribe, refusal="at most 1000 subscriptions", connections=8)
    expect(len(accepted), 1000, "subscriptions")
    names = [long_name("missing", it) for it in accepted]
    return lambda: expect([it["topic"] for it in node.get("/subscribers")["topics"] if it["nodes"]], names, "subscriptions")


@scenario()
def partitions(node: LimitedNode) -> Check:
    """Each partition gets a record, which makes it cost most."""
    each, count = 1000, 27

    def create(connection: Connection, number: int) -> None:
        connection.post("/admin/topics", name=f"t{number}", partitions=each)

    accepted = flood(node, FACTOR * count, create, refusal="too_many_partitions.*topic_memory", connections=4)
    expect_between(len(accepted), count, count + 1, "topics")
    with node.connect() as connection:
        producer = new_producer(connection)
        for number in accepted:
            produce(connection, f"t{number}", each, producer)
    return lambda: expect(_records(node), len(accepted) * each, "records")


@scenario()
def small_topics(node: LimitedNode) -> Check:
    """Each publish creates a topic."""
    count = 14_000

    def step(connection: Connection, number: int) -> None:
        connection.post("/publish", topic=long_name("t", number), message="x")

    accepted = flood(node, FACTOR * count, step, refusal="too_many_partitions.*topic_memory")
    expect_between(len(accepted), count, count + 500, "topics")
    return lambda: expect(node.metric("hark_partitions_led"), len(accepted) + 1, "partitions")


def _records(node: LimitedNode) -> int:
    """Counts the records of all topics but the light client's."""
    return sum(it["records"] for it in node.get("/admin/topics")["topics"] if it["name"].startswith("t"))
