"""Single messages, producers and transactions."""

from typing import Any

from tests.harktest.faults.relay import RETRY_AFTER, Fault
from tests.harktest.ports import free_address
from tests.harktest.waiting import expect
from tests.harktest.world import PASSWORD, USER

from .scene import MODES, Scene, as_messages, job_numbers, jobs, numbers, scenario

WRITES = "/publish|/topics/[^/]*/(records|batches)"


@scenario("leader")
@scenario("gossip", slow=True)
def values_arrive_unchanged(scene: Scene) -> None:
    topic = scene.topic()
    messages = [{"text": "größe 😀\n", "key": "ü/?&", "headers": {"a": "ä", "b": ""}}, {"json": {"a": [1, None]}}]
    messages += [{"hex": "00ff80"}, {"text": ""}]
    for op in "publish", "produce":
        scene.start(op, topic=topic, messages=messages).done()
    received = scene.subscribe(topic, start="earliest").wait("message", 8)
    expected: list[Any] = [("größe 😀\n".encode(), "ü/?&"), (b'{"a":[1,null]}', None), (b"\0\xff\x80", None), (b"", None)]
    expect([(bytes.fromhex(it["hex"]), it["key"]) for it in received], expected * 2, "values and keys")
    expect([(it["headers"]["a"], it["headers"]["b"]) for it in received[::4]], [("ä", "")] * 2, "headers")
    expect([it["offset"] for it in scene.start("last", topic=topic, key="ü/?&").done().events("message")], [4], "the last")
    expect(scene.start("last", topic=topic, key="absent").done().texts(), [], "the last of an absent key")


@scenario()
def ids_and_delays_work(scene: Scene) -> None:
    topic = scene.topic()
    messages = [{"text": "once", "id": "a"}] * 2 + [{"text": "later", "delay_ms": 100}, {"text": "never", "delay_ms": 10**7}]
    receipts = scene.start("publish", topic=topic, messages=messages).done().events("receipt")
    expect([bool(it["duplicate"]) for it in receipts], [False, True, False, False], "duplicates")
    scene.expect_stored(topic, ["once", "later"])
    scene.start("publish", topic=topic, messages=[{"text": "other", "id": "a"}]).fails("ConflictError", "id_reused")


@scenario(also=["asyncio"])
def a_producer_places_keys_as_the_node_does(scene: Scene) -> None:
    topic, keys = scene.topic(3), ["", "a", "ab", "abc", "abcd", "äöü-ÿ", "a-longer-key"]
    for key in keys:
        scene.fill(topic, ["-1"], key=key)
    messages = [{"text": text, "key": keys[n % len(keys)]} for n, text in enumerate(numbers(300))]
    scene.start("produce", topic=topic, messages=messages).done()
    records = scene.expect_stored(topic, ["-1"] * len(keys) + numbers(300))
    expect(len({(it["key"], it["partition"]) for it in records}), len(keys), "pairs of key and partition")
    expect_order_by_key(records)


@scenario(*MODES)
def a_lost_response_stores_nothing_twice(scene: Scene) -> None:
    for op in "publish", "produce":
        write_through(scene, op, "lose")


@scenario(*MODES, also=["chromium"])
def a_retry_on_another_node_stores_nothing_twice(scene: Scene) -> None:
    for op in "publish", "produce":
        write_through(scene, op, "vanish")


@scenario("gossip")
def a_message_with_an_id_is_retried_on_another_node(scene: Scene) -> None:
    topic = scene.topic()
    for text, option in ("id", {"id": "b"}), ("delay", {"delay_ms": 1}):
        relay, client = scene.relay("vanish", "/publish")
        scene.start("publish", client, topic=topic, messages=[{"text": text, **option}]).done()
        expect(relay.has_struck, True, "the fault happened")
    scene.expect_stored(topic, ["id", "delay"])


@scenario("leader")
@scenario("gossip", slow=True)
def a_silent_node_is_left(scene: Scene) -> None:
    write_through(scene, "publish", "hang")


def write_through(scene: Scene, op: str, fault: Fault) -> None:
    topic = scene.topic()
    relay, client = scene.relay(fault, WRITES)
    client |= {"timeout_ms": 2000} if fault == "hang" else {}
    scene.start(op, client, topic=topic, messages=as_messages(numbers(3)), pause_ms=50).done()
    expect(relay.has_struck, True, "the fault happened")
    scene.expect_stored(topic, numbers(3))


@scenario()
def retry_after_is_obeyed(scene: Scene) -> None:
    relay, _ = scene.relay("busy", WRITES)
    scene.start("publish", {"servers": relay.address}, topic=scene.topic(), messages=as_messages("a")).done()
    expect(relay.matches[1] - relay.matches[0] >= RETRY_AFTER, True, f"a pause between the attempts {relay.matches}")


@scenario(also=["chromium"])
def errors_have_kinds_and_codes(scene: Scene) -> None:
    for op in "publish", "produce":
        scene.start(op, topic="a b", messages=as_messages("a")).fails("InvalidError", "invalid_topic_name")
    scene.start("last", topic=scene.name()).fails("NotFoundError", "unknown_topic")
    nowhere = {"servers": free_address(), "retry_for_ms": 300}
    scene.start("publish", nowhere, topic="a", messages=as_messages("a")).fails("UnavailableError", "unreachable")
    scene.start("subscribe", nowhere, topic="a").fails("UnavailableError", "unreachable")
    scene.start("work", nowhere, topic="a", queue="a").fails("UnavailableError", "unreachable")


@scenario()
def a_transaction_is_whole_and_happens_once(scene: Scene) -> None:
    topics = scene.topic(), scene.topic()
    scene.start("transaction", messages=[{"topic": topics[0], "text": "aborted"}], abort=True).wait("error")
    relay, client = scene.relay("vanish", "/transactions")
    scene.start("transaction", client, messages=[{"topic": it, "text": "kept"} for it in topics]).done()
    expect(relay.has_struck, True, "the fault happened")
    for topic in topics:
        scene.expect_stored(topic, ["kept"])


@scenario(*MODES, slow=True)
def a_producer_sends_more_than_its_buffer(scene: Scene) -> None:
    topic, texts = scene.topic(3), [it.zfill(2000) for it in numbers(5000)]
    scene.start("produce", topic=topic, messages=[{"text": it, "key": it[-1]} for it in texts]).done()
    scene.expect_stored(topic, texts)


@scenario(slow=True)
def batches_leave_room_for_stamps(scene: Scene) -> None:
    topic = scene.name("private.")
    scene.cluster.change("topic", "create", topic, "--partitions=1", "--stamp=publisher", "--max-message-bytes=4096")
    scene.start("produce", {"user": USER, "password": PASSWORD}, topic=topic, messages=as_messages(numbers(1000))).done()
    expect({it["headers"]["hark-publisher"] for it in scene.expect_stored(topic, numbers(1000))}, {USER}, "the publishers")


@scenario(also=["asyncio"])
def a_refused_message_fails_alone(scene: Scene) -> None:
    good = [{"text": it, "key": it} for it in numbers(40)]
    for settings, size in ({}, 2_000_000), ({"max_message_bytes": 1000}, 2000):
        topic = scene.name()
        expect(scene.start("create_topic", topic=topic, config=settings).wait("created")[0]["is_new"], True, "the creation")
        messages = [*good[:15], {"text": "x" * size}, *good[15:]]
        scene.start("produce", topic=topic, messages=messages).fails("InvalidError", "message_too_large")
        scene.expect_stored(topic, numbers(40))
    expect(scene.start("create_topic", topic=topic, config={}).wait("created")[0]["is_new"], False, "a second creation")


@scenario()
def a_lost_connection_and_its_return_are_reported(scene: Scene) -> None:
    node = scene.node()
    reader = scene.subscribe("news", {"servers": node.address})
    for count in 1, 2:
        node.kill()
        reader.wait("disconnected", count)
        node.start()
        reader.wait("reconnected", count)
    expect(len(reader.events("disconnected")), 2, "the losses")


@scenario(*MODES, slow=True)
def writers_and_readers_follow_a_change_of_mode(scene: Scene) -> None:
    topic = scene.topic(2)
    reader = scene.subscribe(topic)
    texts = {"publish": numbers(100), "produce": numbers(100, 100)}
    writers = [scene.start(op, topic=topic, messages=as_messages(it), pause_ms=50) for op, it in texts.items()]
    reader.wait("message", 10)
    scene.cluster.change("topic", "mode", topic, "gossip" if scene.mode == "leader" else "leader")
    for writer in writers:
        writer.done()
    reader.until("all messages", lambda: set(reader.texts()) >= set(numbers(200)))
    expect(sorted(reader.texts()), sorted(numbers(200)), "the messages")


@scenario(*MODES, slow=True)
def groups_queues_and_cursors_follow_a_change_of_mode(scene: Scene) -> None:
    topic = scene.topic(2)
    scene.fill(topic, jobs(6))
    before = scene.subscribe(topic, start="earliest").wait("message", 6)
    handlers = [scene.start("consume", topic=topic, group=scene.name()), scene.start("work", topic=topic, queue=scene.name())]
    for it in handlers:
        it.wait("handled", 6)
    scene.cluster.change("topic", "mode", topic, "gossip" if scene.mode == "leader" else "leader")
    messages = [{"json": it, "id": scene.name()} for it in jobs(6, 6)]
    scene.start("publish", topic=topic, messages=messages).done()
    for it in handlers:
        it.until("all messages", lambda: set(job_numbers(it)) == set(range(12)))  # noqa: B023 - called at once
    # Each cursor is derived from a response that spans the change.
    everything = scene.subscribe(topic, start="earliest").wait("message", 12)
    for earlier in before[:3], everything[:3], everything[:8]:
        rest = scene.subscribe(topic, cursor=earlier[-1]["cursor"])
        expected = {it["text"] for it in everything} - {it["text"] for it in earlier}
        expect({it["text"] for it in rest.wait("message", len(expected))}, expected, "the messages after the cursor")


def expect_order_by_key(records: list[Any]) -> None:
    for key in {it["key"] for it in records}:
        values = [int(it["message"]) for it in records if it["key"] == key]
        expect(values, sorted(values), f"the order of the key {key!r}")
