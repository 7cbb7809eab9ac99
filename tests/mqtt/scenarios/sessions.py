"""Persistent sessions, resends, expiry and takeover."""

import time

from tests.harktest.mqtt import packets
from tests.harktest.mqtt.device import Closed, Device
from tests.harktest.mqtt.packets import V5, V311, Kind, acknowledgement
from tests.harktest.waiting import eventually, expect

from .delivery import expect_window_full
from .scene import ALL, BOTH, Scene, scenario

GROUP = "conformance"

# In seconds. An interval of one second has certainly passed after this time. Connecting to find out would renew a session.
PAST_ONE_SECOND = 2.5


@scenario(GROUP, V5)
def a_session_expires_only_while_offline(scene: Scene) -> None:
    """MQTT-3.1.2-23, MQTT-4.1.0-1, MQTT-4.1.0-2. DISCONNECT can change the interval."""
    short, extended, connected = (scene.persistent(session_expiry=1).subscribe(scene.name()) for _ in range(3))
    shortened, forever = scene.persistent().subscribe(scene.name()), scene.persistent(session_expiry=0xFFFF_FFFF)
    forever.subscribe(scene.name()).disconnect()
    short.disconnect()
    extended.disconnect(session_expiry=3600)
    shortened.disconnect(session_expiry=0)
    time.sleep(PAST_ONE_SECOND)
    scene.connect().publish(scene.name(), "later")
    for device in short, shortened:
        scene.persistent(device.id).expect_only()
    for device in connected, scene.resume(extended), scene.resume(forever):
        device.expect_only("later")


@scenario(GROUP, V5)
def a_waiting_message_expires(scene: Scene) -> None:
    """MQTT-3.3.2-5, MQTT-3.3.2-6."""
    device, publisher = scene.persistent().subscribe(scene.name()), scene.connect()
    device.disconnect()
    publisher.publish(scene.name(), "short", message_expiry=1)
    publisher.publish(scene.name(), "long", message_expiry=1000)
    time.sleep(PAST_ONE_SECOND)
    left = scene.resume(device).expect_only("long")[0].properties["message_expiry"]
    expect(500 < left < 1000, True, f"a reduced interval in {left}")


@scenario(GROUP, V5)
def open_qos_2_exchanges_outlast_message_expiry(scene: Scene) -> None:
    """MQTT-4.3.3-7, MQTT-4.3.3-13."""
    device, publisher = scene.persistent().subscribe(scene.name(), 2), scene.persistent()
    publisher.publish(scene.name(), "outgoing", 2, message_expiry=4)
    sent = device.take(Kind.PUBLISH)
    publisher.send(packets.publish(V5, scene.name("b"), "incoming", 2, 7, message_expiry=1))
    publisher.expect_success(Kind.PUBREC, 7)
    device.drop()
    publisher.drop()
    time.sleep(4 + PAST_ONE_SECOND - 1)
    scene.resume(publisher).release(7)
    [resent] = scene.resume(device).expect_only("outgoing")
    expect((resent.id, resent.dup), (sent.id, True), "the packet id and DUP")


@scenario(GROUP, *ALL)
def a_session_keeps_subscriptions_and_messages(scene: Scene) -> None:
    """MQTT-3.1.2-5, MQTT-3.2.2-3, MQTT-4.5.0-1. Messages with QoS 0 are not kept."""
    device, publisher = scene.persistent().subscribe(scene.name(), 2).subscribe(scene.name("b")), scene.connect()
    device.unsubscribe(scene.name("b"))
    device.disconnect()
    for qos in range(3):
        publisher.publish(scene.name(), str(qos), qos)
    publisher.publish(scene.name("b"), "unsubscribed")
    device = scene.resume(device)
    expect([it.qos for it in device.expect_only("1", "2")], [1, 2], "the QoS")
    publisher.publish(scene.name(), "live", 0)
    device.expect_only("live")
    device.disconnect()
    scene.resume(device).expect_only()


@scenario(GROUP, *BOTH)
def a_backlog_joins_live_messages_without_a_gap(scene: Scene) -> None:
    """MQTT-4.6.0-5."""
    device, publisher = scene.persistent().subscribe(scene.name()), scene.connect()
    device.disconnect()
    texts = [str(n) for n in range(400)]
    publisher.publish_all((scene.name(), it) for it in texts[:300])
    device = scene.resume(device)
    for n in range(0, 100, 20):
        publisher.publish_all((scene.name(), it) for it in texts[300 + n : 320 + n])
        device.expect_next(*texts[4 * n : 4 * n + 80])
    device.expect_only()


@scenario(GROUP, *BOTH)
def a_clean_start_discards_the_session(scene: Scene) -> None:
    """MQTT-3.1.2-4, MQTT-3.2.2-2, and in 3.1.1 MQTT-3.1.2-6."""
    device, publisher = scene.persistent().subscribe(scene.name()), scene.connect()
    device.disconnect()
    publisher.publish(scene.name(), "queued")
    clean = scene.connect(device.id)
    publisher.publish(scene.name(), "live")
    clean.expect_only()
    clean.disconnect()
    scene.persistent(device.id).expect_only()


@scenario(GROUP)
def a_session_survives_a_change_of_version(scene: Scene) -> None:
    device = scene.persistent(version=V311).subscribe(scene.name())
    device.disconnect()
    scene.connect().publish(scene.name(), "kept")
    scene.persistent(device.id, present=True).expect_only("kept")


@scenario(GROUP, *ALL)
def open_messages_are_resent_with_their_ids(scene: Scene) -> None:
    """MQTT-4.4.0-1, MQTT-3.3.1-1, MQTT-4.6.0-1, MQTT-4.3.3-6: after PUBREC, only PUBREL is resent."""
    device, publisher = scene.persistent().subscribe(scene.name(), 2), scene.connect()
    for text, qos in ("done", 1), ("received", 2), ("a", 1), ("b", 2), ("c", 1):
        publisher.publish(scene.name(), text, qos)
    device.expect_next("done")
    received, *unanswered = (device.take(Kind.PUBLISH) for _ in range(4))
    device.send(acknowledgement(Kind.PUBREC, received.id))
    device.take(Kind.PUBREL, received.id)
    device.drop()
    device = scene.resume(device)
    device.take(Kind.PUBREL, received.id)
    device.send(acknowledgement(Kind.PUBCOMP, received.id))
    resent = device.expect_only("a", "b", "c")
    expect([(it.id, it.qos, it.dup) for it in resent], [(it.id, it.qos, True) for it in unanswered], "ids, QoS and DUP")


@scenario(GROUP, *BOTH)
def an_unreleased_message_is_remembered(scene: Scene) -> None:
    """MQTT-4.3.3-10, across connections."""
    subscriber, publisher = scene.subscriber("a", 2), scene.persistent()
    for dup in False, True:
        publisher.send(packets.publish(scene.version, scene.name(), "once", 2, 7, dup=dup))
        publisher.expect_success(Kind.PUBREC, 7)
        publisher.drop()
        publisher = scene.resume(publisher)
    publisher.release(7)
    subscriber.expect_only("once")


@scenario(GROUP, V5)
def resends_respect_the_new_receive_maximum(scene: Scene) -> None:
    """MQTT-4.9.0-1, MQTT-4.9.0-2."""
    device = scene.persistent().subscribe(scene.name())
    scene.connect().publish_all((scene.name(), it) for it in "abcd")
    sent = [device.take(Kind.PUBLISH) for _ in "abcd"]
    device.drop()
    device = scene.resume(device, receive_maximum=1)
    for original in sent:
        message = device.take(Kind.PUBLISH)
        expect_window_full(device)
        expect((device.acknowledge(message).text, message.id), (original.text, original.id), "the resent message")


@scenario(GROUP, *BOTH)
def a_second_connection_takes_over(scene: Scene) -> None:
    """MQTT-3.1.4-3."""
    first = scene.persistent().subscribe(scene.name())
    scene.connect().publish(scene.name(), "open")
    sent = first.take(Kind.PUBLISH)
    second = scene.resume(first)
    expect([(it.id, it.dup) for it in second.expect_only("open")], [(sent.id, True)], "the packet id and DUP")
    first.expect_closed(0x8E)


@scenario(GROUP)
def one_of_many_simultaneous_connections_survives(scene: Scene) -> None:
    """MQTT-3.1.4-3."""
    devices = [scene.open(scene.prefix) for _ in range(6)]
    for device in devices:
        device.send(packets.connect(V5, device.id))

    def answers(device: Device) -> bool:
        try:
            device.ping()
        except Closed:
            return False
        return True

    eventually(lambda: expect(sum(map(answers, devices)), 1, "open connections"))
