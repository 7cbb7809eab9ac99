"""Shared subscriptions. A sentinel of a client's own takes another path than their messages, so it proves no absence."""

from tests.harktest.mqtt.device import Device
from tests.harktest.mqtt.packets import V5, Kind
from tests.harktest.waiting import eventually, expect

from .scene import ALL, BOTH, Scene, scenario

GROUP = "conformance"


def shared(scene: Scene, group: str = "g", levels: str = "+") -> str:
    return f"$share/{scene.prefix}{group}/{scene.name(levels)}"


def expect_between(members: list[Device], texts: list[str]) -> None:
    """The members together must receive each of these messages once."""
    received: list[str] = []

    def check() -> None:
        received.extend(it.text for member in members for it in member.drain())
        expect(len(received) >= len(texts), True, f"all messages in {received}")

    eventually(check)
    expect(sorted(received), sorted(texts), "the messages of all members")


@scenario(GROUP, *ALL)
def each_group_gets_each_message_once(scene: Scene) -> None:
    """Section 4.8.2."""
    members = [scene.connect().subscribe(shared(scene)) for _ in range(3)]
    other_group, ordinary, publisher = scene.connect().subscribe(shared(scene, "h")), scene.subscriber("+"), scene.connect()
    texts = [str(n) for n in range(30)]
    publisher.publish(scene.name("no/match"), "no match")
    publisher.publish_all((scene.name(it), it) for it in texts)
    expect_between(members, texts)
    expect_between([other_group], texts)
    ordinary.expect_only(*texts)


@scenario(GROUP, V5)
def filters_of_one_share_name_are_separate(scene: Scene) -> None:
    """Section 4.8.2, MQTT-4.8.2-3, MQTT-3.3.4-3."""
    wide = scene.connect().subscribe(shared(scene), 0, subscription_ids=3)
    narrow = scene.connect().subscribe(shared(scene, levels="a"), 1, subscription_ids=4)
    scene.connect().publish(scene.name(), "both", 2)
    for member, qos, identifier in (wide, 0, 3), (narrow, 1, 4):
        [it] = member.expect_next("both")
        expect((it.name, it.qos, it.properties), (scene.name(), qos, {"subscription_ids": [identifier]}), "the message")


@scenario(GROUP, *BOTH)
def members_get_no_retained_or_earlier_messages(scene: Scene) -> None:
    """Section 4.8.2."""
    publisher = scene.connect()
    publisher.publish(scene.name(), "retained", retain=True)
    member = scene.connect().subscribe(shared(scene))
    publisher.publish(scene.name(), "live")
    member.expect_only("live")


@scenario(GROUP, *BOTH)
def absent_members_get_nothing(scene: Scene) -> None:
    """Neither an offline member, nor one that has unsubscribed."""
    offline, left, active = (scene.persistent().subscribe(shared(scene)) for _ in range(3))
    offline.disconnect()
    left.unsubscribe(shared(scene))
    scene.connect().publish_all((scene.name(), it) for it in "abcdef")
    expect_between([active], list("abcdef"))


@scenario(GROUP, *BOTH)
def messages_wait_while_all_members_are_offline(scene: Scene) -> None:
    """MQTT-4.5.0-1."""
    member = scene.persistent().subscribe(shared(scene))
    member.disconnect()
    scene.connect().publish(scene.name(), "kept")
    scene.resume(member).expect_next("kept")


@scenario(GROUP, V5)
def the_open_message_of_a_lost_member_goes_to_another(scene: Scene) -> None:
    """Section 4.8.2 recommends this."""
    lost = scene.connect().subscribe(shared(scene))
    scene.connect().publish(scene.name(), "work")
    lost.take(Kind.PUBLISH)
    other = scene.connect().subscribe(shared(scene))
    lost.drop()
    other.expect_next("work")


@scenario(GROUP, V5)
def a_group_ends_with_its_last_member(scene: Scene) -> None:
    """Section 4.8.2."""
    member, publisher = scene.connect().subscribe(shared(scene)), scene.connect()
    expect(member.unsubscribe(shared(scene)), [0], "the reason")
    publisher.publish(scene.name(), "between")
    member.subscribe(shared(scene))
    publisher.publish(scene.name(), "after")
    member.expect_next("after")


@scenario("model", mode="leader")
@scenario("model", mode="gossip")
def a_small_burst_is_spread_over_the_nodes(scene: Scene, mode: str) -> None:
    """A member whose window is full holds only its own message."""
    cluster = scene.own_cluster()
    cluster.create_topic("mqtt", mode=mode)
    stuck, publisher = scene.connect(receive_maximum=1).subscribe(shared(scene)), scene.connect()
    publisher.publish(scene.name(), "never acknowledged")
    stuck.take(Kind.PUBLISH)
    members = [scene.connect(at=cluster.nodes[n % 3].address).subscribe(shared(scene)) for n in range(4)]

    def burst(size: int) -> list[int]:
        publisher.publish_all((scene.name(), str(n)) for n in range(size))
        counts = [0] * len(members)

        def check() -> None:
            counts[:] = [count + len(member.drain()) for count, member in zip(counts, members, strict=True)]
            expect(sum(counts), size, "the number of messages")

        eventually(check)
        return counts

    # The first take of a member may still be on its way.
    eventually(lambda: expect(min(burst(100)) > 0, True, "all members take"))
    counts = burst(8)
    expect(max(counts) <= 4, True, f"an even spread in {counts}")
