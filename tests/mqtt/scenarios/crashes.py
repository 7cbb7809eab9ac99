"""A single node that is killed or stopped, and a subscriber that stops reading."""

import time

from tests.harktest.mqtt import packets
from tests.harktest.mqtt.packets import Kind, Will, acknowledgement
from tests.harktest.waiting import expect

from .records import stored
from .scene import Scene, scenario

GROUP = "failures"


@scenario(GROUP)
def sessions_retained_messages_and_wills_survive_a_kill(scene: Scene) -> None:
    server, publisher = scene.own_node(), scene.connect()
    watcher = scene.persistent().subscribe(scene.name("wills/#"))
    watcher.disconnect()
    sleeper = scene.persistent().subscribe(scene.name("data"))
    publisher.publish(scene.name("data"), "done")
    sleeper.expect_only("done")
    sleeper.disconnect()
    member = scene.persistent().subscribe(f"$share/g/{scene.name('data')}")
    member.disconnect()
    scene.connect(will=Will(scene.name("wills/lost"), "lost", retain=True))
    left = scene.connect(will=Will(scene.name("wills/left"), "left"))
    left.disconnect()
    for level, text in ("a", "old"), ("a", "new"), ("b", "deleted"), ("b", ""):
        publisher.publish(scene.name(f"state/{level}"), text, retain=True)
    publisher.publish(scene.name("data"), "waiting")

    server.kill()
    server.restart()
    scene.resume(sleeper).expect_only("waiting")
    scene.resume(member).expect_next("waiting")
    scene.subscriber("state/#").expect_only("new")
    scene.resume(watcher).expect_only("lost")
    scene.subscriber("wills/#").expect_only("lost")

    server.kill()
    server.restart()
    scene.connect(left.id)
    expect(stored(server, "mqtt", scene.name("wills")), [(scene.name("wills/lost"), "lost")], "the wills")


@scenario(GROUP)
def qos_2_is_exactly_once_across_a_kill(scene: Scene) -> None:
    """The kill finds an exchange in each state, in both directions."""
    server, publisher = scene.own_node(), scene.persistent()
    subscriber = scene.persistent().subscribe(scene.name("out"), 2)
    for text in "completed", "received", "sent":
        publisher.publish(scene.name("out"), text, 2)
    [completed] = subscriber.expect_next("completed")
    received, sent = subscriber.take(Kind.PUBLISH), subscriber.take(Kind.PUBLISH)
    subscriber.send(acknowledgement(Kind.PUBREC, received.id))
    subscriber.take(Kind.PUBREL, received.id)

    def send(packet_id: int, text: str, *, dup: bool = False) -> None:
        publisher.send(packets.publish(scene.version, scene.name("in"), text, 2, packet_id, dup=dup))

    for packet_id, text in (1, "released"), (2, "unreleased"):
        send(packet_id, text)
        publisher.expect_success(Kind.PUBREC, packet_id)
    publisher.release(1)
    send(3, "unanswered")
    server.kill()
    server.restart()

    publisher = scene.resume(publisher)
    for packet_id, text, dup in (2, "unreleased", True), (3, "unanswered", True), (1, "id reused", False):
        send(packet_id, text, dup=dup)
        publisher.expect_success(Kind.PUBREC, packet_id)
        publisher.release(packet_id)
    texts = [text for _, text in stored(server, "mqtt", scene.name("in"))]
    expect(texts, ["released", "unreleased", "unanswered", "id reused"], "the stored messages")

    subscriber = scene.resume(subscriber)
    subscriber.take(Kind.PUBREL, received.id)
    subscriber.send(acknowledgement(Kind.PUBCOMP, received.id))
    expect([(it.id, it.dup) for it in subscriber.expect_only("sent")], [(sent.id, True)], "the packet id and DUP")
    # The last PUBCOMP need not have been stored.
    expect([it for it in subscriber.pending if (it.kind, it.id) != (Kind.PUBREL, completed.id)], [], "other packets")


@scenario(GROUP)
def expiry_continues_across_a_restart(scene: Scene) -> None:
    """The intervals pass while the node is down. A clean shutdown states its reason."""
    server, publisher = scene.own_node(), scene.connect()
    short, long = (scene.persistent(session_expiry=it).subscribe(scene.name("#")) for it in (4, 3600))
    short.disconnect()
    long.disconnect()
    publisher.publish(scene.name("short"), "short", retain=True, message_expiry=4)
    publisher.publish(scene.name("long"), "long", retain=True, message_expiry=1000)
    server.node.stop()
    publisher.expect_closed(0x8B)
    time.sleep(5)
    server.restart()
    scene.persistent(short.id).expect_only()
    for device in scene.resume(long), scene.subscriber():
        left = device.expect_only("long")[0].properties["message_expiry"]
        expect(500 < left <= 996, True, f"a reduced interval in {left}")


@scenario(GROUP)
def a_subscriber_that_stops_reading_delays_no_other(scene: Scene) -> None:
    """The messages exceed the buffers of the socket. With QoS 0, no window stops them earlier."""
    scene.own_node()
    stalled = [scene.subscriber("#", qos) for qos in range(2)]
    reader, publisher = scene.subscriber(), scene.connect()
    texts = [f"{n:03}" * 10_000 for n in range(320)]
    for n in range(0, len(texts), 16):
        publisher.publish_all((scene.name(), it) for it in texts[n : n + 16])
        reader.expect_next(*texts[n : n + 16])
    for device in stalled:
        device.expect_only(*texts)
