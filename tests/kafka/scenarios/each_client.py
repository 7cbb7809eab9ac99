"""The scenarios that every client runs, on the shared cluster."""

import json
import struct
from collections.abc import Iterator

from tests.harktest.kafka_drivers import Message, wait_for_values
from tests.harktest.waiting import eventually, expect, expect_none, until
from tests.harktest.world import PASSWORD, USER

from .load import messages, repeated, values_of
from .suite import ALL_CLIENTS, KafkaWorld, for_each

# In the order of their numbers in a batch's attributes.
CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]
PARTITIONS = 6


@for_each(ALL_CLIENTS)
def codecs(world: KafkaWorld, client: str) -> None:
    """Each codec is stored as sent, and both the client and an HTTP reader get the messages at the acknowledged offsets."""
    topic = world.cluster.create_topic(f"codecs.{client}", 1)
    sent: dict[int, Message] = {}
    for codec in CODECS:
        batch = messages(codec, 50, padding=500)
        receipts = world.start(client, "produce", topic, codec=codec).send(batch).stop().receipts()
        expect(sorted(receipts), sorted(values_of(batch)), "acknowledged messages")
        sent |= {receipts[message.value].offset: message for message in batch}
    expect(sorted(sent), list(range(50 * len(CODECS))), "acknowledged offsets")
    for offset, codec in stored_codecs(world, topic):
        expect(codec, sent[offset].value.split("-")[0], f"codec of the batch at {offset}")

    reader = world.start(client, "read", topic)
    wait_for_values([reader], values_of(sent.values()))
    over_kafka = [(it.position.offset, *it.message, it.header) for it in reader.stop().records()]
    over_http = [
        (it["offset"], it["timestamp"], it["key"], it["message"], it["key"] if client == "kcat" else it["headers"]["key"])
        for it in world.cluster.records(topic)
    ]
    expect(over_kafka, over_http, "messages that the client read")
    for offset, time, key, value, header in over_http:
        expect((time, key, value, header), (time if client == "kcat" else sent[offset].time, *sent[offset][1:], key), "message")


def stored_codecs(world: KafkaWorld, topic: str) -> Iterator[tuple[int, str]]:
    """Yields the base offset and the codec of each stored batch."""
    head, batches = world.cluster.nodes[0].get_bytes(f"/topics/{topic}/batches?from=earliest").split(b"\n", 1)
    expect(len(batches), json.loads(head)["batches"][0]["bytes"], "bytes of batches")
    while batches:
        offset, length, attributes = struct.unpack_from(">qi9xh", batches)
        yield offset, CODECS[attributes & 7]
        batches = batches[12 + length :]


@for_each(ALL_CLIENTS, usually=["java", "kcat", "confluent-kafka"])
def seek(world: KafkaWorld, client: str) -> None:
    """A search by time finds the first message at or after that time, also inside a compressed batch."""

    def fill() -> list[Message]:
        sent = messages("seek", 100, padding=100)
        topic = world.cluster.create_topic("seek", 1)
        for batch in sent[:50], sent[50:]:
            world.start("confluent-kafka", "produce", topic, codec="gzip", idempotent="true").send(batch).stop()
        return sent

    sent = world.once("seek", fill)
    for time, first in (sent[0].time - 1000, 0), (sent[20].time, 20), (sent[70].time - 5, 70):
        reader = world.start(client, "read", "seek", time=time)
        wait_for_values([reader], [sent[-1].value])
        expect(reader.stop().values(), values_of(sent[first:]), f"messages since {time}")


@for_each(ALL_CLIENTS, usually=["java", "kafkajs", "franz-go"])
def resume(world: KafkaWorld, client: str) -> None:
    """A consumer commits when it closes, and the next one continues exactly there."""
    topic = world.cluster.create_topic(f"resume.{client}", 3)
    for number in range(2):
        sent = messages(f"round{number}", 30)
        world.start("confluent-kafka", "produce", topic, idempotent="true").send(sent).stop()
        consumer = world.start(client, "consume", topic, group=topic)
        wait_for_values([consumer], values_of(sent))
        expect(sorted(consumer.stop().values()), sorted(values_of(sent)), f"messages of consumer {number}")
        group = eventually(lambda: world.cluster.group(topic))
        expect(sum(commit["offset"] for commit in group["commits"]), 30 * (number + 1), "sum of the committed offsets")


@for_each(ALL_CLIENTS, usually=["java", "sarama", "kafka-go"])
def history(world: KafkaWorld, client: str) -> None:
    """A group reads a topic whose partitions and mode have changed."""

    def fill() -> list[str]:
        topic = world.cluster.create_topic("history", 1)
        values: list[str] = []
        for change in "", "config history --partitions=2", "mode history gossip", "mode history leader --partitions=2":
            if change:
                world.cluster.hark("topic", *change.split())
            sent = messages(f"after{len(values)}", 24)
            world.start("franz-go", "produce", topic).send(sent).stop()
            values += values_of(sent)
        return values

    values = world.once("history", fill)
    consumer = world.start(client, "consume", "history", group=f"history.{client}")
    wait_for_values([consumer], values)
    expect(sorted(consumer.stop().values()), sorted(values), "messages")
    eventually(lambda: expect(world.cluster.group(f"history.{client}")["lag"], 0, "lag of the group"))


@for_each(ALL_CLIENTS, usually=["java", "kafka-python", "aiokafka"])
def unknown_offsets(world: KafkaWorld, client: str) -> None:
    """A producer accepts the receipts for a removed partition, whose messages go to another. None names a wrong offset."""
    topic = world.cluster.create_topic(f"shrunken.{client}", PARTITIONS)
    world.cluster.hark("topic", "config", topic, "--partitions=1")
    sent = messages("moved", 48)
    receipts = world.start(client, "produce", topic).send(sent).stop().receipts()
    stored = {it["message"]: (it["partition"], it["offset"]) for it in world.cluster.records(topic)}
    expect((sorted(receipts), sorted(stored)), (sorted(values_of(sent)),) * 2, "acknowledged and stored messages")
    known = {value: tuple(at) for value, at in receipts.items() if at.offset >= 0}
    # The receipts of kcat do not name their messages.
    if client != "kcat":
        expect(known, {value: stored[value] for value in known}, "receipts with an offset")
    expect(len(known) < len(sent), True, "some messages went to another partition")


@for_each(ALL_CLIENTS)
def login(world: KafkaWorld, client: str) -> None:
    """With each kind of login the client writes and reads a topic that anonymous clients cannot use."""
    topic = world.cluster.create_topic(f"private.{client}", 1)
    files = world.certificates / f"client-{USER}"
    logins = [{"mechanism": name, "user": USER, "password": PASSWORD} for name in ("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512")]
    logins.append({"ca": f"{files}/ca.crt", "cert": f"{files}/client.crt", "key": f"{files}/client.key"})
    for number, options in enumerate(logins):
        sent = messages(f"login{number}", 3)
        world.start(client, "produce", topic, **options).send(sent).stop()
        reader = world.start(client, "read", topic, **options)
        wait_for_values([reader], values_of(sent))
        expect_none(repeated(reader.stop().values()), "messages came twice")


@for_each([it for it in ALL_CLIENTS if it != "kcat"], usually=["java", "kafkajs", "franz-go"])
def admin(world: KafkaWorld, client: str) -> None:
    """The client creates, changes and deletes a topic, and sees the same as an HTTP client."""
    topic = f"admin.{client}"
    nodes = world.cluster.nodes

    def check(partitions: int, retention: int) -> None:
        def over_http() -> list[tuple[int, int]]:
            described = (node.get(f"/admin/topics/{topic}") for node in nodes)
            return [(len(it["partitions"]), it["config"].get("retention_ms")) for it in described]

        eventually(lambda: expect(over_http(), [(partitions, retention)] * len(nodes), "the topic over HTTP"))
        eventually(lambda: expect(world.start(client, "describe", topic).topic(), (partitions, retention), "the topic"))

    world.start(client, "create", topic, partitions=2, retention=3_600_000).wait()
    check(2, 3_600_000)
    again = world.start(client, "create", topic, partitions=2, retention=3_600_000)
    until("the second creation ends", again.ended.is_set)
    expect("exists" in str(again.error).lower(), True, f"the second creation is refused ({again.error})")
    world.start(client, "grow", topic, partitions=3).wait()
    world.start(client, "configure", topic, retention=7_200_000).wait()
    check(3, 7_200_000)
    world.start(client, "delete", topic).wait()
    until("the topic is gone", lambda: all(topic not in node.topics() for node in nodes))
