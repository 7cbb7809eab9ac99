"""Readers that stop at the present."""

from tests.harktest.waiting import expect

from .scene import Scene, job_numbers, jobs, numbers, scenario


@scenario("leader", also=["asyncio"])
@scenario("gossip", slow=True)
def a_snapshot_has_every_message(scene: Scene) -> None:
    topic = scene.topic(2)
    scene.fill(topic, ["first"], key="rare")
    scene.fill(topic, numbers(2500), key="common")
    scene.fill(topic, ["last"], key="rare")

    expect(scene.subscribe(topic, start="earliest", key="rare", snapshot=True).texts(), ["first", "last"], "a rare key")
    cursor = scene.post("/poll", {"topic": topic, "from": "earliest", "key": "common", "max": 1})["cursor"]
    expect(scene.subscribe(topic, cursor=cursor, key="common", snapshot=True).texts(), numbers(2499, 1), "after a cursor")


@scenario("leader", also=["asyncio"])
@scenario("gossip", slow=True)
def every_reader_stops_at_the_end(scene: Scene) -> None:
    prefix = scene.name()
    topics = [scene.topic(3, prefix) for _ in range(3)]
    scene.fill(topics[0], jobs(30))
    scene.fill(topics[1], jobs(30, 30))
    expect_all_read(scene, topics[0], 30)
    expect_all_read(scene, f"{prefix}*", 60)
    for empty in topics[2], scene.name():
        expect_all_read(scene, empty, 0)


@scenario("leader")
@scenario("gossip", slow=True)
def the_end_lies_after_a_change_of_mode(scene: Scene) -> None:
    topic = scene.topic(2)
    scene.fill(topic, jobs(10))
    scene.cluster.change("topic", "mode", topic, "gossip" if scene.mode == "leader" else "leader")
    expect_all_read(scene, topic, 10)
    scene.fill(topic, jobs(10, 10))
    expect_all_read(scene, topic, 20)


@scenario()
def a_reader_ends_although_the_topic_keeps_growing(scene: Scene) -> None:
    topic = scene.topic()
    scene.fill(topic, jobs(3, sleep_ms=100))
    # The handler publishes each message again.
    member = scene.start("consume", topic=topic, group=scene.name(), output=topic, until="end")
    expect(job_numbers(member.done())[:3], [0, 1, 2], "the first messages")


def expect_all_read(scene: Scene, topic: str, count: int) -> None:
    readers = {
        "subscribe": scene.start("subscribe", topic=topic, start="earliest", until="end"),
        "consume": scene.start("consume", topic=topic, group=scene.name(), until="end"),
    }
    if "*" not in topic:
        readers["work"] = scene.start("work", topic=topic, queue=scene.name(), concurrency=4, until="end")
    for name, reader in readers.items():
        expect(sorted(job_numbers(reader.done())), list(range(count)), f"the messages of {name}")
