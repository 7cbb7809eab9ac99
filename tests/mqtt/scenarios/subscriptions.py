"""Filters, subscription options and UNSUBSCRIBE."""

from tests.harktest.mqtt.packets import NO_LOCAL, V5, Kind
from tests.harktest.waiting import expect

from .scene import ALL, BOTH, Scene, scenario

GROUP = "conformance"


@scenario(GROUP, *BOTH)
def filters_match_by_level(scene: Scene) -> None:
    """Section 4.7, MQTT-4.7.3-4, MQTT-1.5.4-3: for live and retained messages alike."""
    odd = ["A", "a b", "a.b", "*", "\u00e9", "e\u0301", "\ufeffa", "\U0001f321", "$a"]
    names = ["a", "a/", "a/b", "a//b", "a/b/c", "/a", "ab", *odd]
    rows = {
        "#": names,
        "a": ["a"],
        "a/": ["a/"],
        "a/#": ["a", "a/", "a/b", "a//b", "a/b/c"],
        "a/+": ["a/", "a/b"],
        "a/+/#": ["a/", "a/b", "a//b", "a/b/c"],
        "a/+/b": ["a//b"],
        "+": ["a", "ab", *odd],
        "+/+": ["a/", "a/b", "/a"],
        "/+": ["/a"],
    } | {it: [it] for it in odd}
    live = {text: scene.subscriber(text) for text in rows}
    scene.connect().publish_all(((scene.name(it), it) for it in names), retain=True)
    for text, matches in rows.items():
        for subscriber in live[text], scene.subscriber(text):
            received = sorted((it.name, it.text) for it in subscriber.drain())
            expect(received, sorted((scene.name(it), it) for it in matches), f"the matches of {text}")


@scenario(GROUP, *BOTH)
def leading_wildcards_skip_dollar_names(scene: Scene) -> None:
    """MQTT-4.7.2-1, for live and retained messages."""
    hidden, publisher = f"${scene.prefix}/{scene.prefix}", scene.connect()
    rows = {"#": "plain", f"+/{scene.prefix}": "plain", f"${scene.prefix}/#": "dollar"}
    for text, match in rows.items():
        live = scene.connect().subscribe(text)
        live.drain()
        publisher.publish(hidden, "dollar", retain=True)
        publisher.publish(scene.name(scene.prefix), "plain", retain=True)
        for subscriber in live, scene.connect().subscribe(text):
            expect([it.text for it in subscriber.drain() if it.name.endswith(scene.prefix)], [match], f"the matches of {text}")
            subscriber.drop()


@scenario(GROUP, *ALL)
def suback_answers_each_filter_in_order(scene: Scene) -> None:
    """MQTT-3.8.4-1, MQTT-3.8.4-2, MQTT-3.8.4-5, MQTT-3.8.4-6, MQTT-3.9.3-1."""
    device, levels = scene.connect(), {"a": 2, "b": 0, "c": 1}
    expect(device.try_subscribe({scene.name(it): qos for it, qos in levels.items()}), [2, 0, 1], "the granted QoS")
    for level, qos in levels.items():
        device.publish(scene.name(level), level, 2)
        expect(device.expect_next(level)[0].qos, qos, "the QoS")


@scenario(GROUP, *BOTH)
def a_subscription_starts_at_suback(scene: Scene) -> None:
    """MQTT-4.5.0-1, also beside an older subscription of the session."""
    publisher, subscriber = scene.connect(), scene.connect()
    for n in range(5):
        publisher.publish(scene.name(str(n)), "before")
        subscriber.subscribe(scene.name(str(n)))
        publisher.publish(scene.name(str(n)), "after")
    subscriber.expect_only(*["after"] * 5)


@scenario(GROUP, *BOTH)
def the_same_filter_replaces_its_subscription(scene: Scene) -> None:
    """MQTT-3.8.4-3."""
    device = scene.subscriber("a", 2).subscribe(scene.name(), 1)
    scene.connect().publish(scene.name(), "once", 2)
    expect(device.expect_only("once")[0].qos, 1, "the QoS")


@scenario(GROUP, *BOTH)
def overlapping_filters_deliver_once(scene: Scene) -> None:
    """MQTT-3.3.4-2 to MQTT-3.3.4-4: with the highest QoS and all identifiers. The standard also permits several copies."""
    device = scene.connect().subscribe(scene.name("#"), 0, subscription_ids=268_435_455)
    device.subscribe(scene.name("+"), 2, subscription_ids=1).subscribe(scene.name(), 1)
    scene.connect().publish(scene.name(), "once", 2)
    [message] = device.expect_only("once")
    expected = [1, 268_435_455] if scene.version == V5 else []
    expect((message.qos, sorted(message.properties.get("subscription_ids", []))), (2, expected), "QoS and identifiers")


@scenario(GROUP, V5)
def identifiers_follow_their_subscription(scene: Scene) -> None:
    """MQTT-3.3.4-3: on retained messages, in a resumed session, and until the subscription is replaced."""
    publisher = scene.connect()
    publisher.publish(scene.name(), "retained", retain=True)
    device = scene.persistent().subscribe(scene.name(), subscription_ids=5)
    expect(device.expect_only("retained")[0].properties, {"subscription_ids": [5]}, "the properties")
    device.disconnect()
    publisher.publish(scene.name(), "", retain=True)
    device = scene.resume(device)
    expect(device.expect_only("")[0].properties, {"subscription_ids": [5]}, "the properties after resuming")
    device.subscribe(scene.name())
    publisher.publish(scene.name(), "plain")
    expect(device.expect_only("plain")[0].properties, {}, "the properties after replacing")


@scenario(GROUP, V5)
def no_local_hides_own_messages(scene: Scene) -> None:
    """MQTT-3.8.3-3."""
    device, other = scene.subscriber("a", 1 | NO_LOCAL), scene.subscriber()
    device.publish(scene.name(), "own")
    other.publish(scene.name(), "other")
    device.expect_only("other")
    other.expect_only("own", "other")


@scenario(GROUP, *ALL)
def unsubscribe_removes_exactly_its_filter(scene: Scene) -> None:
    """MQTT-3.10.4-1, MQTT-3.10.4-2, MQTT-3.10.4-4 to MQTT-3.10.4-6, MQTT-3.11.3-1."""
    device, publisher = scene.subscriber("a").subscribe(scene.name("b")), scene.connect()
    expect(device.unsubscribe(scene.name("+"), scene.name("a")), [0x11, 0] if scene.version == V5 else [], "the reasons")
    for level in "ab":
        publisher.publish(scene.name(level), level)
    device.expect_only("b")


@scenario(GROUP, *BOTH)
def an_open_exchange_outlasts_unsubscribe(scene: Scene) -> None:
    """MQTT-3.10.4-3."""
    device = scene.subscriber("a", 2)
    scene.connect().publish(scene.name(), "open", 2)
    message = device.take(Kind.PUBLISH)
    device.unsubscribe(scene.name())
    expect(device.acknowledge(message).qos, 2, "the QoS")
    device.expect_only()
