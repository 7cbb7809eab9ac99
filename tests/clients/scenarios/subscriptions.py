"""Readers without a group."""

from tests.harktest.waiting import expect

from .scene import Scene, numbers, scenario


@scenario("leader")
@scenario("gossip", slow=True)
def the_position_is_fixed_before_the_first_message(scene: Scene) -> None:
    topic = scene.topic(2)
    scene.fill(topic, ["old"])
    relay, client = scene.relay("vanish", "/publish")
    reader = scene.subscribe(topic, client)
    relay.close()
    scene.fill(topic, numbers(4))
    reader.wait("message", 4)
    expect(sorted(reader.texts()), numbers(4), "the messages")


@scenario()
def each_cursor_resumes_after_its_message(scene: Scene) -> None:
    prefix = scene.name()
    topics = [scene.topic(2, prefix), scene.topic(1, prefix)]
    for n, topic in enumerate(topics):
        scene.fill(topic, numbers(6, 6 * n))
    for selection, count in (topics[0], 6), (topics, 12), (f"{prefix}*", 12):
        first = scene.subscribe(selection, start="earliest").wait("message", count)
        expect({it["topic"] for it in first}, set(topics[: count // 6]), "the topics")
        rest = scene.subscribe(selection, cursor=first[2]["cursor"])
        expected = {it["text"] for it in first[3:]}
        rest.wait("message", len(expected))
        expect(set(rest.texts()), expected, "the messages after the cursor")


@scenario()
def a_topic_is_read_from_its_creation(scene: Scene) -> None:
    topic = scene.name()
    reader = scene.subscribe(topic)
    scene.fill(topic, ["first"])
    expect(reader.wait("message")[0]["text"], "first", "the message")


@scenario()
def a_quiet_topic_times_out(scene: Scene) -> None:
    scene.subscribe(scene.topic(), timeout_ms=300).fails(None, "timeout")


@scenario()
def deleted_messages_are_reported(scene: Scene) -> None:
    topic = scene.topic()
    scene.fill(topic, numbers(5))
    cursor = scene.post("/poll", {"topic": topic, "from": "earliest", "max": 1})["cursor"]
    scene.post(f"/admin/topics/{topic}/empty", {})
    scene.fill(topic, ["kept"])
    reader = scene.subscribe(topic, cursor=cursor)
    expect(reader.wait("message")[0]["text"], "kept", "the message")
    expect([(it["from"], it["to"], it["reason"]) for it in reader.events("gap")], [(1, 5, "deleted")], "gaps")


@scenario("leader")
@scenario("gossip", slow=True)
def keys_select_messages(scene: Scene) -> None:
    topic = scene.topic(2)
    for key in "room.1", "room.10", "hall":
        scene.fill(topic, [f"{key} {n}" for n in range(3)], key=key)
    scene.expect_stored(topic, [f"{key} {n}" for key in ("room.1", "room.10", "hall") for n in range(3)])
    client = {"servers": scene.cluster.nodes[0].address}
    room = scene.subscribe(topic, client, key="room.1", start="last:2")
    rooms = scene.subscribe(topic, client, key_prefix="room.")
    for key in "hall", "room.10", "room.1":
        scene.fill(topic, [f"{key} new"], key=key)
    expect([it["text"] for it in room.wait("message", 3)], ["room.1 1", "room.1 2", "room.1 new"], "one key")
    expect(sorted(it["text"] for it in rooms.wait("message", 2)), ["room.1 new", "room.10 new"], "a prefix")


@scenario("leader")
@scenario("gossip", slow=True)
def the_newest_value_of_each_key_precedes_the_later_ones(scene: Scene) -> None:
    topic, keys = scene.topic(2), [f"room.{n}" for n in range(40)]
    for version in "old", "new":
        scene.fill_keys(topic, {key: f"{key} {version}".ljust(2000) for key in [*keys, "hall"]})
    # The connection breaks within the snapshot, which is more than twice as long.
    relay, _ = scene.relay("lose", "/none")
    relay.break_after(30_000)
    reader = scene.subscribe(topic, {"servers": relay.address}, start="last-per-key", key_prefix="room.")
    scene.fill_keys(topic, {"hall": "hall live", "room.new": "room.new live"})
    expected = sorted([*(f"{key} new".ljust(2000) for key in keys), "room.new live"])
    received = reader.wait("message", len(expected))
    expect((sorted(reader.texts()), relay.has_broken), (expected, True), "the messages, and the broken connection")
    rest = scene.subscribe(topic, cursor=received[20]["cursor"], key_prefix="room.")
    later = {it["text"] for it in received[21:]}
    expect({it["text"] for it in rest.wait("message", len(later))}, later, "the messages after a cursor in the snapshot")


@scenario("leader", also=["asyncio"])
@scenario("gossip", slow=True)
def a_snapshot_ends_when_the_state_is_complete(scene: Scene) -> None:
    topic, client = scene.topic(2), {"servers": scene.cluster.nodes[0].address}
    expect(scene.subscribe(topic, client, start="last-per-key", snapshot=True).stop().texts(), [], "an empty state")
    # More than one poll returns.
    keys = numbers(1100)
    for version in "old", "new":
        scene.fill_keys(topic, {key: f"{key} {version}" for key in keys})
    reader = scene.subscribe(topic, client, start="last-per-key", snapshot=True)
    expect(sorted(reader.texts()), sorted(f"{key} new" for key in keys), "the state")
    scene.fill_keys(topic, {"0": "live"})
    expect(reader.wait("message", len(keys) + 1)[-1]["text"], "live", "the next message")


@scenario()
def a_deleted_key_has_no_last_message(scene: Scene) -> None:
    topic = scene.topic()
    scene.fill(topic, ["value", None], key="deleted")
    scene.fill(topic, [""], key="empty")
    for key, texts in ("deleted", []), ("empty", [""]):
        expect(scene.start("last", topic=topic, key=key).done().texts(), texts, f"the last of {key!r}")


@scenario(slow=True)
def a_silent_node_is_left(scene: Scene) -> None:
    topic = scene.topic()
    relay, client = scene.relay("hang", "/publish")
    reader = scene.subscribe(topic, client | {"timeout_ms": 2000})
    relay.strike()
    scene.fill(topic, numbers(3))
    expect([it["text"] for it in reader.wait("message", 3)], numbers(3), "the messages")
