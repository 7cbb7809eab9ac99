"""Wills."""

import time

from tests.harktest.mqtt.packets import V5, Will
from tests.harktest.waiting import expect

from .scene import ALL, BOTH, Scene, scenario

GROUP = "conformance"


def delayed(scene: Scene, seconds: int, text: str = "gone") -> Will:
    return Will(scene.name(), text, properties={"will_delay": seconds})


@scenario(GROUP, V5)
def resuming_within_the_delay_cancels_the_will(scene: Scene) -> None:
    """MQTT-3.1.3-9, also in a takeover. A will with a longer delay is the sentinel."""
    watcher = scene.subscriber()
    dropped, replaced, sentinel = (scene.persistent(will=delayed(scene, n, str(n))) for n in (4, 3, 5))
    dropped.drop()
    scene.resume(dropped)
    scene.resume(replaced)
    started = time.monotonic()
    sentinel.drop()
    watcher.expect_only("5")
    expect(time.monotonic() - started > 4, True, "the will has waited")


@scenario(GROUP, V5)
def the_end_of_the_session_cuts_the_delay_short(scene: Scene) -> None:
    """MQTT-3.1.2-8: by expiry, and by a clean start."""
    watcher = scene.subscriber()
    for expiry in 0, 1:
        scene.connect(will=delayed(scene, 3600), session_expiry=expiry).drop()
        watcher.expect_only("gone")
    device = scene.persistent(will=delayed(scene, 3600))
    device.drop()
    scene.connect(device.id)
    watcher.expect_only("gone")


@scenario(GROUP, *ALL)
def a_lost_connection_publishes_the_will_once(scene: Scene) -> None:
    """MQTT-3.1.2-8, MQTT-3.1.2-10, MQTT-3.1.2-14."""
    watcher = scene.subscriber("a", 2)
    for qos in range(3):
        device = scene.persistent(will=Will(scene.name(), qos=qos))
        device.drop()
        expect([(it.name, it.qos) for it in watcher.expect_next("gone")], [(scene.name(), qos)], "the will")
        scene.resume(device).drop()
        scene.connect(device.id)
    watcher.expect_only()
    scene.subscriber().expect_only()


@scenario(GROUP, *BOTH)
def disconnect_discards_the_will(scene: Scene) -> None:
    """MQTT-3.14.4-3. The next CONNECT would wait for a will that is due."""
    watcher, device = scene.subscriber(), scene.connect(will=Will(scene.name()))
    device.disconnect()
    scene.connect(device.id)
    watcher.expect_only()


@scenario(GROUP, V5)
def disconnect_with_a_reason_keeps_the_will(scene: Scene) -> None:
    """MQTT-3.1.2-8."""
    watcher = scene.subscriber()
    for reason in 0x04, 0x80:
        scene.connect(will=Will(scene.name(), hex(reason))).disconnect(reason)
        watcher.expect_only(hex(reason))


@scenario(GROUP, *BOTH)
def a_will_can_be_retained(scene: Scene) -> None:
    """MQTT-3.1.2-15."""
    watcher = scene.subscriber()
    scene.connect(will=Will(scene.name(), retain=True)).drop()
    watcher.expect_only("gone")
    expect(scene.subscriber().expect_only("gone")[0].retain, True, "the flag")


@scenario(GROUP, V5)
def a_will_keeps_its_properties(scene: Scene) -> None:
    """MQTT-3.1.3-10."""
    values = {"payload_format": 1, "content_type": "text/plain", "response_topic": "re/ply", "correlation_data": b"\0"}
    values["user"] = [("b", "1"), ("a", "2"), ("b", "3")]
    watcher = scene.subscriber()
    scene.connect(will=Will(scene.name(), properties=values | {"will_delay": 0, "message_expiry": 1000})).drop()
    received = watcher.receive().properties
    expect((500 < received.pop("message_expiry") <= 1000, received), (True, values), "the properties")


@scenario(GROUP, *BOTH)
def a_takeover_publishes_the_will_before_new_messages(scene: Scene) -> None:
    """MQTT-3.1.4-3. Otherwise a device that is online would appear as gone."""
    watcher = scene.subscriber()
    for connect in scene.connect, scene.persistent:
        first = connect(will=Will(scene.name()))
        connect(first.id, present=connect == scene.persistent).publish(scene.name(), "online")
        watcher.expect_only("gone", "online")


@scenario(GROUP, V5)
def a_takeover_ends_a_session_without_expiry_despite_the_delay(scene: Scene) -> None:
    """Section 3.1.4, MQTT-3.1.2-8."""
    watcher, first = scene.subscriber(), scene.connect(will=delayed(scene, 3600)).subscribe(scene.name("b"))
    second = scene.persistent(first.id)
    watcher.expect_only("gone")
    watcher.publish(scene.name("b"), "unsubscribed")
    second.expect_only()
