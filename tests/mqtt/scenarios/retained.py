"""Retained messages."""

import time

from tests.harktest.mqtt.packets import NO_RETAINED, RETAIN_AS_PUBLISHED, RETAINED_IF_NEW, V5, Kind
from tests.harktest.threads import in_background
from tests.harktest.waiting import expect

from .scene import ALL, BOTH, Scene, scenario

GROUP = "conformance"


@scenario(GROUP, V5)
def a_retained_message_expires(scene: Scene) -> None:
    """Section 3.3.1.3, MQTT-3.3.2-6. The older value does not return."""
    publisher = scene.connect()
    publisher.publish(scene.name("short"), "older", retain=True)
    publisher.publish(scene.name("short"), "short", retain=True, message_expiry=1)
    publisher.publish(scene.name("long"), "long", retain=True, message_expiry=1000)
    time.sleep(2.5)
    left = scene.subscriber().expect_only("long")[0].properties["message_expiry"]
    expect(500 < left < 1000, True, f"a reduced interval in {left}")


@scenario(GROUP, *ALL)
def only_new_subscriptions_see_the_flag(scene: Scene) -> None:
    """MQTT-3.3.1-5, MQTT-3.3.1-8, MQTT-3.3.1-9, MQTT-3.3.1-12."""
    live, publisher = scene.subscriber(), scene.connect()
    for text, retain in ("old", True), ("new", True), ("passing", False):
        publisher.publish(scene.name(), text, retain=retain)
    expect([it.retain for it in live.expect_only("old", "new", "passing")], [False] * 3, "the flags of live messages")
    expect(scene.subscriber().expect_only("new")[0].retain, True, "the flag")


@scenario(GROUP, *BOTH)
def a_backlog_comes_before_the_retained_value(scene: Scene) -> None:
    """Many clients subscribe again after each connect. An older message of the backlog must not have the last word."""
    device, publisher = scene.persistent().subscribe(scene.name()), scene.connect()
    device.disconnect()
    older = [str(n) for n in range(300)]
    publisher.publish_all((scene.name(), it) for it in older)
    publisher.publish(scene.name(), "latest", retain=True)
    scene.resume(device).subscribe(scene.name()).expect_next(*older, "latest", "latest")


@scenario(GROUP, *BOTH)
def an_empty_payload_deletes(scene: Scene) -> None:
    """MQTT-3.3.1-6, MQTT-3.3.1-7."""
    live, publisher = scene.subscriber(), scene.connect()
    for level, text, retain in ("a", "a", True), ("b", "b", True), ("a", "", True), ("b", "", False):
        publisher.publish(scene.name(level), text, retain=retain)
    live.expect_only("a", "b", "", "")
    scene.subscriber().expect_only("b")


@scenario(GROUP, *BOTH)
def the_lower_qos_applies(scene: Scene) -> None:
    """MQTT-3.8.4-8."""
    publisher = scene.connect()
    for sent in range(3):
        publisher.publish(scene.name(str(sent)), str(sent), sent, retain=True)
    for granted in range(3):
        subscriber = scene.subscriber("#", granted)
        received = {it.text: it.qos for it in (subscriber.receive() for _ in range(3))}
        expect(received, {str(sent): min(sent, granted) for sent in range(3)}, "the QoS of each message")


@scenario(GROUP, *BOTH)
def the_last_of_a_burst_stays(scene: Scene) -> None:
    """MQTT-3.3.1-5."""
    publisher = scene.connect()
    for n in range(100):
        publisher.publish(scene.name(), str(n), 0, retain=True)
    publisher.expect_only()
    scene.subscriber().expect_only("99")


@scenario(GROUP)
def a_subscriber_during_a_burst_ends_with_the_last_value(scene: Scene) -> None:
    """No value may fall between the retained message and the live ones, and none may follow a later one."""
    publisher, subscribers = scene.connect(), [scene.connect() for _ in range(6)]
    burst = in_background(lambda: publisher.publish_all(((scene.name(), str(n)) for n in range(40)), window=4, retain=True))
    for subscriber in subscribers:
        subscriber.subscribe(scene.name())
    burst.result()
    for subscriber in subscribers:
        values = [int(it.text) for it in subscriber.drain()]
        expect((values[-1:], set(values)), ([39], set(range(min(values, default=0), 40))), "the last value, and all values")
        expect(values, sorted(values), "the order of the values")


@scenario(GROUP)
def a_slow_subscriber_sees_no_state_go_backwards(scene: Scene) -> None:
    """The replay waits for an acknowledgement while a name changes. A subscription that exists already gets every change."""
    publisher = scene.connect()
    for level in "a", "b":
        publisher.publish(scene.name(level), level, retain=True)
    new, old = (scene.connect(receive_maximum=1).subscribe(scene.name(it)) for it in ("#", "+"))
    old.expect_next("a")
    held = [(it, it.take(Kind.PUBLISH)) for it in (new, old)]
    publisher.publish_all(((scene.name("b"), it) for it in "123"), retain=True)
    scene.subscriber("b").expect_only("3")
    old.subscribe(scene.name("b"))
    for device, message in held:
        device.acknowledge(message)
    new.expect_only("3", "3")
    old.expect_only("1", "2", "3", "3")


@scenario(GROUP, *BOTH)
def subscribing_again_resends_but_resuming_does_not(scene: Scene) -> None:
    """MQTT-3.8.4-4."""
    scene.connect().publish(scene.name(), "value", retain=True)
    device = scene.persistent()
    for _ in range(2):
        device.subscribe(scene.name()).expect_only("value")
    device.disconnect()
    scene.resume(device).expect_only()


@scenario(GROUP, V5)
def retain_handling_is_respected(scene: Scene) -> None:
    """MQTT-3.3.1-10, MQTT-3.3.1-11."""
    scene.connect().publish(scene.name(), "value", retain=True)
    scene.subscriber("a", 1 | NO_RETAINED).expect_only()
    device = scene.subscriber("a", 1 | RETAINED_IF_NEW)
    device.expect_only("value")
    device.subscribe(scene.name(), 1 | RETAINED_IF_NEW).expect_only()


@scenario(GROUP, V5)
def retain_as_published_keeps_the_flag(scene: Scene) -> None:
    """MQTT-3.3.1-13."""
    device, publisher = scene.subscriber("a", 1 | RETAIN_AS_PUBLISHED), scene.connect()
    publisher.publish(scene.name(), "kept", retain=True)
    publisher.publish(scene.name(), "passing")
    expect([it.retain for it in device.expect_only("kept", "passing")], [True, False], "the flags")


@scenario(GROUP)
def matches_beyond_any_window_all_arrive(scene: Scene) -> None:
    check_matches(scene, 1200)


def check_matches(scene: Scene, count: int) -> None:
    texts = [str(n) for n in range(count)]
    scene.connect().publish_all(((scene.name(it), it) for it in texts), window=400, retain=True)
    expect(sorted(it.text for it in scene.subscriber().drain()), sorted(texts), "the retained messages")
