"""Compares what one node says about the topic with the model. Each check raises NotYet while they differ."""

from collections import Counter

from confluent_kafka import KafkaException, TopicPartition
from confluent_kafka.admin import AdminClient, OffsetSpec

from tests.harktest.cluster import Cluster
from tests.harktest.node import Node
from tests.harktest.waiting import NotYet, expect, expect_none

from .devices import retained_values
from .doors import TOPIC, call, record_of
from .model import KEYS, Message, Model, Record
from .readers import Poll, Reader

KAFKA_TIMEOUT = 5


def stored(model: Model, cluster: Cluster, node: Node) -> list[Record]:
    """Reads the topic from its start, and returns its records."""
    reader = Poll(cluster, node.data)
    while True:
        before = reader.cursor
        reader.advance(node)
        if reader.cursor == before:
            break
    model.check_read("a new reader", reader.records, in_order=True)
    _check_deleted(model, reader.records)
    counts = Counter(it.value for it in reader.records if model.messages[it.value].may_have_copy)
    expect_none([it for it, count in counts.items() if count > 1], "retried messages reach a new reader twice")
    return reader.records


def browse(model: Model, node: Node) -> None:
    records: list[Record] = []
    page = {"next": ""}
    while page["next"] is not None:
        page = call(node, f"/topics/{TOPIC}/browse", {"max": 20} | ({"cursor": page["next"]} if page["next"] else {}))
        expect(page.get("unavailable") or [], [], "unavailable partitions")
        records += map(record_of, page["records"])
    # A batch that was retried on a second node appears in both origin logs.
    model.check_read("browsing", records, in_order=False, repeatable=model.messages if model.was_gossip else ())
    _check_deleted(model, records)


def last_values(model: Model, node: Node) -> None:
    for key in {it.key for it in model.messages.values()} | {f"key{it}" for it in range(KEYS)}:
        found = call(node, f"/topics/{TOPIC}/last?key={key}")["record"]
        model.check_committed("a request for the last value", [found["message"]] if found else [])
        if value := model.newest_value(key):
            expect(found and found["message"], value, "the last value of a key")


def has(node: Node, message: Message) -> None:
    found = call(node, f"/topics/{TOPIC}/browse?search={message.value}&search_in=message&max=1000")["records"]
    expect(message.value in [it["message"] for it in found], True, f"the node has {message.value}")


def retained(model: Model, node: Node) -> None:
    if model.retained:
        expect(retained_values(node, model.retained), model.retained, "the retained messages")


def count(model: Model, node: Node) -> None:
    topic = call(node, f"/admin/topics/{TOPIC}")
    expect(topic["mode"], model.mode, "the mode")
    if model.is_exact():
        expect(topic["records"], len(model.required()), "the record count")


def kafka_offsets(model: Model, admin: AdminClient, records: list[Record]) -> None:
    """Checks that each partition's end minus its start counts its records, or at least those if it may have markers."""
    try:
        expect(len(admin.list_topics(TOPIC, KAFKA_TIMEOUT).topics[TOPIC].partitions), model.partitions, "Kafka's partitions")
        starts, ends = (_offsets(model, admin, it) for it in (OffsetSpec.earliest(), OffsetSpec.latest()))
    except KafkaException as error:
        raise NotYet(f"Kafka's offsets: {error}") from None
    if model.is_exact() and not model.may_have_jumped:
        counts = [sum(it.partition == partition for it in records) for partition in range(model.partitions)]
        spans = [end - start for start, end in zip(starts, ends, strict=True)]
        expect(list(map(min, spans, counts)) if model.has_markers else spans, counts, "offsets between start and end")
        if len(records) == len(model.messages) and not (model.has_markers and model.may_have_trimmed):
            expect(starts, [0] * model.partitions, "the start offsets")


def lag(model: Model, node: Node, reader: Reader) -> None:
    if reader.group and reader.records and model.is_exact() and not reader.has_seen_fault:
        unread = model.required() - {it.value for it in reader.records}
        # A queue counts the messages that it has opened until a worker finds them deleted.
        if not reader.is_queue or len(model.required()) == len(model.messages):
            group = call(node, f"/admin/groups/{reader.group}")
            expect(group["lag"], len(unread), f"the lag of {reader.group}: {group.get('commits')}, {group.get('uncommitted')}")


def _offsets(model: Model, admin: AdminClient, spec: OffsetSpec) -> list[int]:
    partitions = [TopicPartition(TOPIC, it) for it in range(model.partitions)]
    found = admin.list_offsets(dict.fromkeys(partitions, spec), request_timeout=KAFKA_TIMEOUT)
    return [found[it].result().offset for it in partitions]


def _check_deleted(model: Model, records: list[Record]) -> None:
    expect_none([it for it in records if model.messages[it.value].is_deleted], "deleted messages are still there")
