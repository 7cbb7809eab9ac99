"""Quality of service, properties, aliases and flow control."""

from tests.harktest.mqtt import packets
from tests.harktest.mqtt.device import Device
from tests.harktest.mqtt.packets import V5, V311, Kind, Properties, acknowledgement
from tests.harktest.waiting import expect

from .scene import ALL, BOTH, Scene, scenario

GROUP = "conformance"


@scenario(GROUP, *ALL)
def the_lower_qos_applies(scene: Scene) -> None:
    """MQTT-3.8.4-8, MQTT-3.3.4-1, and the exchanges of section 4.3."""
    subscribers, publisher = [scene.subscriber("a", qos) for qos in range(3)], scene.connect()
    for sent in range(3):
        publisher.publish(scene.name(), str(sent), sent)
        for granted, subscriber in enumerate(subscribers):
            [it] = subscriber.expect_next(str(sent))
            expect((it.name, it.qos, it.dup, it.retain), (scene.name(), min(sent, granted), False, False), "the message")
    for device in *subscribers, publisher:
        device.expect_only()
        expect(device.pending, [], "other packets")


@scenario(GROUP, *BOTH)
def payloads_are_unchanged(scene: Scene) -> None:
    """The sizes lie around the steps of the length's encoding."""
    subscriber, publisher = scene.subscriber(), scene.connect()
    for size in 0, 1, 127, 128, 16_383, 16_384, 300_000:
        payload = (bytes(range(256)) * (size // 256 + 1))[:size]
        publisher.publish(scene.name(), payload)
        expect(subscriber.receive().payload, payload, "the payload")


@scenario(GROUP, *BOTH)
def order_holds_across_names(scene: Scene) -> None:
    """MQTT-4.6.0-2, MQTT-4.6.0-5. The standard requires less: order within one name."""
    subscriber, texts = scene.subscriber(), [str(n) for n in range(300)]
    scene.connect().publish_all((scene.name(it[-1]), it) for it in texts)
    subscriber.expect_only(*texts)


@scenario(GROUP, *BOTH)
def mixed_acknowledgements_keep_their_order(scene: Scene) -> None:
    """MQTT-4.6.0-2, MQTT-4.6.0-3."""
    device = scene.connect()
    device.send(*(packets.publish(scene.version, scene.name(), "x", 1 + n % 2, n) for n in range(10, 0, -1)))
    expect([device.take(Kind.PUBREC).id for _ in range(5)], [9, 7, 5, 3, 1], "PUBRECs")
    expect([device.take(Kind.PUBACK).id for _ in range(5)], [10, 8, 6, 4, 2], "PUBACKs")


@scenario(GROUP, *BOTH)
def an_acknowledged_packet_id_is_free(scene: Scene) -> None:
    """MQTT-4.3.2-5, MQTT-4.3.3-12, and MQTT-3.3.1-3: DUP is not passed on."""
    subscriber, publisher = scene.subscriber(), scene.connect()
    for n, qos in enumerate([1, 1, 2, 2]):
        publisher.send(packets.publish(scene.version, scene.name(), str(n), qos, 7, dup=n % 2 == 1))
        publisher.expect_success(Kind.PUBACK if qos == 1 else Kind.PUBREC, 7)
        if qos == 2:
            publisher.release(7)
    expect([it.dup for it in subscriber.expect_only("0", "1", "2", "3")], [False] * 4, "DUP")


@scenario(GROUP, *BOTH)
def repeats_of_qos_2_are_delivered_once(scene: Scene) -> None:
    """MQTT-4.3.3-10, also for repeats that arrive together."""
    subscriber = scene.subscriber("a", 2)
    for publisher in scene.connect(), scene.persistent():
        first, repeat = (packets.publish(scene.version, scene.name(), "once", 2, 7, dup=it) for it in (False, True))
        for burst in [first, repeat], [repeat], [repeat]:
            publisher.send(*burst)
            for _ in burst:
                publisher.expect_success(Kind.PUBREC, 7)
        publisher.release(7)
        subscriber.expect_only("once")


@scenario(GROUP, *BOTH)
def an_unknown_pubrel_gets_pubcomp(scene: Scene) -> None:
    """MQTT-4.3.3-11."""
    device = scene.connect()
    device.send(acknowledgement(Kind.PUBREL, 9))
    expect(device.take(Kind.PUBCOMP, 9).reason in (0, 0x92), True, "success, or Packet Identifier not found")
    device.expect_only()


@scenario(GROUP, V5)
def a_refusal_by_the_subscriber_ends_the_exchange(scene: Scene) -> None:
    """MQTT-4.4.0-2, MQTT-4.3.3-4. It also frees the slot."""
    subscriber, publisher = scene.persistent(receive_maximum=1).subscribe(scene.name(), 2), scene.connect()
    for qos, kind in (1, Kind.PUBACK), (2, Kind.PUBREC):
        publisher.publish(scene.name(), "refused", qos)
        subscriber.send(acknowledgement(kind, subscriber.take(Kind.PUBLISH).id, 0x80))
    subscriber.expect_only()
    expect(subscriber.pending, [], "other packets")
    subscriber.disconnect()
    scene.resume(subscriber).expect_only()


@scenario(GROUP, V5)
def properties_are_forwarded(scene: Scene) -> None:
    """MQTT-3.3.2-4, MQTT-3.3.2-15 to MQTT-3.3.2-18, MQTT-3.3.2-20: live, retained, and not to version 3.1.1."""
    user = [("b", "1"), ("a", "2"), ("b", "1"), ("", ""), ("mqtt-qos", "9"), ("hark-id", "ü"), ("mqtt-user-x", "3")]
    values: Properties = {"payload_format": 1, "content_type": "text/plain", "response_topic": "re/ply"}
    values["correlation_data"] = b"\0\xff"
    live, older = scene.subscriber(), scene.connect(version=V311).subscribe(scene.name())
    scene.connect().publish(scene.name(), "text", retain=True, user=user, **values)
    for subscriber in live, scene.subscriber():
        expect(subscriber.expect_next("text")[0].properties, values | {"user": user}, "the properties")
    older.expect_only("text")
    scene.connect(version=V311).publish(scene.name(), "bare")
    expect(live.expect_next("bare")[0].properties, {}, "the properties of a message without any")


@scenario(GROUP, V5)
def aliases_belong_to_one_connection(scene: Scene) -> None:
    """MQTT-3.3.2-7, MQTT-3.3.2-11, MQTT-3.3.2-12, MQTT-3.1.2-27."""
    subscriber, publisher, other = scene.subscriber(), scene.persistent(), scene.connect()
    alias = publisher.connack.properties["alias_maximum"]
    a, b, c = (scene.name(it) for it in "abc")
    steps = [(publisher, a, a), (other, c, c), (publisher, "", a), (publisher, b, b), (publisher, "", b), (other, "", c)]
    for device, sent, meant in steps:
        device.publish(sent, "x", alias=alias)
        message = subscriber.receive()
        expect((message.name, message.properties), (meant, {}), "the message")
    publisher.disconnect()
    publisher = scene.resume(publisher)
    publisher.send(packets.publish(V5, "", "x", alias=alias))
    publisher.expect_closed(0x82, 0x94)


@scenario(GROUP, V5)
def receive_maximum_limits_open_messages(scene: Scene) -> None:
    """MQTT-3.3.4-9, MQTT-3.3.4-10, MQTT-4.9.0-2, MQTT-2.2.1-4. With QoS 2, only PUBCOMP frees a slot."""
    subscriber = scene.connect(receive_maximum=2).subscribe(scene.name(), 2)
    witness, publisher = scene.subscriber(), scene.connect()
    for text, qos in zip("abcd", [2, 1, 1, 1], strict=True):
        publisher.publish(scene.name(), text, qos)
    witness.expect_only(*"abcd")
    a, b = subscriber.take(Kind.PUBLISH), subscriber.take(Kind.PUBLISH)
    expect((a.text, b.text, a.id != b.id), ("a", "b", True), "the open messages")
    subscriber.send(acknowledgement(Kind.PUBREC, a.id))
    subscriber.take(Kind.PUBREL, a.id)
    expect_window_full(subscriber)
    subscriber.send(acknowledgement(Kind.PUBCOMP, a.id))
    expect(subscriber.take(Kind.PUBLISH).text, "c", "the message for the free slot")
    expect_window_full(subscriber)
    subscriber.acknowledge(b)
    subscriber.expect_only("d")


@scenario(GROUP, *BOTH)
def the_window_has_a_limit(scene: Scene) -> None:
    """Hark's own limit."""
    scene.address = scene.servers.open.address
    window = 256
    subscriber, texts = scene.subscriber(), [str(n) for n in range(window + 3)]
    scene.connect().publish_all(((scene.name(), it) for it in texts), window=100)
    messages = [subscriber.take(Kind.PUBLISH) for _ in range(window)]
    expect_window_full(subscriber)
    expect([subscriber.acknowledge(it).text for it in messages], texts[:window], "the open messages")
    subscriber.expect_only(*texts[window:])


@scenario(GROUP, V5)
def too_many_unreleased_messages_end_the_connection(scene: Scene) -> None:
    """Section 3.3.4."""
    device = scene.connect()
    ids = range(1, device.connack.properties["receive_maximum"] + 1)
    device.send(*(packets.publish(V5, scene.name(), "", 2, n) for n in ids))
    expect([device.expect_success(Kind.PUBREC).id for _ in ids], list(ids), "PUBRECs")
    device.send(packets.publish(V5, scene.name(), "", 2, ids.stop))
    device.expect_closed(0x93)


@scenario(GROUP, V5)
def a_message_too_large_for_its_subscriber_is_skipped(scene: Scene) -> None:
    """MQTT-3.1.2-24, MQTT-3.1.2-25. It frees its slot, and other subscribers get it."""
    fitting = "x" * 90
    limit = len(packets.publish(V5, scene.name(), fitting, 1))
    small = scene.connect(maximum_packet_size=limit, receive_maximum=1).subscribe(scene.name(), 2)
    other, publisher = scene.subscriber(), scene.connect()
    for text, qos in (fitting + "1", 1), (fitting + "2", 2), (fitting, 1):
        publisher.publish(scene.name(), text, qos)
    small.expect_only(fitting)
    other.expect_only(fitting + "1", fitting + "2", fitting)


def expect_window_full(subscriber: Device) -> None:
    """No sentinel passes a full window. A server that ignored the limit would have sent more before two responses."""
    subscriber.ping()
    subscriber.ping()
    expect(subscriber.pending, [], "packets beyond the window")
