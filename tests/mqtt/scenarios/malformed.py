"""Packets that break the protocol. Each must end its own connection, and no other."""

from collections.abc import Callable

from tests.harktest.mqtt.device import Closed
from tests.harktest.mqtt.packets import (
    NO_LOCAL,
    V5,
    V311,
    Kind,
    Will,
    acknowledgement,
    connect,
    disconnect,
    frame,
    publish,
    string,
    subscribe,
    unsubscribe,
    varint,
)
from tests.harktest.waiting import expect

from .scene import BOTH, Scene, scenario

GROUP = "conformance"

# Malformed Packet and Protocol Error. The standard often leaves open which applies.
GENERAL_REASONS = (0x81, 0x82)

# Returns the bytes for a version and a valid name, which is also a valid client id.
Encoder = Callable[[int, str], bytes]


def with_flags(flags: int, packet: bytes) -> bytes:
    return bytes([packet[0] & 0xF0 | flags]) + packet[1:]


# The name, the statement, the versions, and the first packet of a connection.
FIRST_PACKETS: list[tuple[str, str, tuple[int, ...], Encoder]] = [
    ("connect-with-header-flags", "MQTT-2.1.3-1", BOTH, lambda v, n: with_flags(1, connect(v, n))),
    ("connect-with-another-protocol", "MQTT-3.1.2-1", BOTH, lambda v, n: connect(v, n, protocol="MQXX")),
    ("connect-with-reserved-flag", "MQTT-3.1.2-3", BOTH, lambda v, n: connect(v, n, more_flags=0x01)),
    ("will-qos-without-will", "MQTT-3.1.2-11", BOTH, lambda v, n: connect(v, n, more_flags=0x08)),
    ("will-retain-without-will", "MQTT-3.1.2-13", BOTH, lambda v, n: connect(v, n, more_flags=0x20)),
    ("will-with-qos-3", "MQTT-3.1.2-12", BOTH, lambda v, n: connect(v, n, will=Will(n, qos=3))),
    ("will-flag-without-will", "MQTT-3.1.2-9", BOTH, lambda v, n: connect(v, n, more_flags=0x04)),
    ("will-with-wildcard", "MQTT-4.7.0-1", BOTH, lambda v, n: connect(v, n, will=Will(f"{n}/#"))),
    ("will-with-empty-name", "MQTT-4.7.3-1", BOTH, lambda v, n: connect(v, n, will=Will(""))),
    ("user-flag-without-user", "MQTT-3.1.2-17", BOTH, lambda v, n: connect(v, n, more_flags=0x80)),
    ("password-without-user", "3.1.1: MQTT-3.1.2-22", (V311,), lambda v, n: connect(v, n, password="secret")),
    ("connect-with-extra-bytes", "MQTT-3.1.2-16", BOTH, lambda v, n: frame(Kind.CONNECT, 0, connect(v, n)[2:] + string("x"))),
    ("client-id-with-null", "MQTT-1.5.4-2", BOTH, lambda v, n: connect(v, f"{n}\0")),
    ("client-id-with-invalid-utf-8", "MQTT-1.5.4-1", BOTH, lambda v, n: connect(v, n.encode() + b"\xff")),
    ("receive-maximum-0", "section 3.1.2.11.3", (V5,), lambda v, n: connect(v, n, receive_maximum=0)),
    ("maximum-packet-size-0", "section 3.1.2.11.4", (V5,), lambda v, n: connect(v, n, maximum_packet_size=0)),
    ("two-session-expiries", "section 3.1.2.11.2", (V5,), lambda v, n: connect(v, n, session_expiry=[1, 1])),
    ("problem-information-2", "section 3.1.2.11.7", (V5,), lambda v, n: connect(v, n, request_problem_information=2)),
    ("authentication-data-alone", "section 3.1.2.11.10", (V5,), lambda v, n: connect(v, n, authentication_data=b"x")),
    ("connect-with-alias", "section 2.2.2.2", (V5,), lambda v, n: connect(v, n, alias=1)),
]

# The same for a packet after CONNACK.
LATER_PACKETS: list[tuple[str, str, tuple[int, ...], Encoder]] = [
    ("second-connect", "MQTT-3.1.0-2", BOTH, connect),
    ("packet-type-0", "section 2.1.2", BOTH, lambda v, n: frame(0)),
    ("auth-without-method", "MQTT-4.12.0-7", BOTH, lambda v, n: frame(Kind.AUTH)),
    ("connack-from-client", "section 2.1.2", BOTH, lambda v, n: frame(Kind.CONNACK, 0, bytes(3 if v == V5 else 2))),
    ("length-of-five-bytes", "section 1.5.5", BOTH, lambda v, n: b"\x30\x80\x80\x80\x80\x01"),
    ("ping-with-flags", "MQTT-2.1.3-1", BOTH, lambda v, n: frame(Kind.PINGREQ, 1)),
    ("ping-with-body", "section 3.12", BOTH, lambda v, n: frame(Kind.PINGREQ, 0, b"x")),
    ("puback-with-flags", "MQTT-2.1.3-1", BOTH, lambda v, n: frame(Kind.PUBACK, 2, b"\0\1")),
    ("pubrel-without-flags", "MQTT-3.6.1-1", BOTH, lambda v, n: frame(Kind.PUBREL, 0, b"\0\1")),
    ("publish-with-qos-3", "MQTT-3.3.1-4", BOTH, lambda v, n: publish(v, n, "x", 3)),
    ("publish-with-dup-and-qos-0", "MQTT-3.3.1-2", BOTH, lambda v, n: publish(v, n, "x", dup=True)),
    ("publish-with-packet-id-0", "MQTT-2.2.1-3", BOTH, lambda v, n: publish(v, n, "x", 1, 0)),
    ("name-longer-than-packet", "section 1.5.4", BOTH, lambda v, n: frame(Kind.PUBLISH, 0, b"\0\x09abc")),
    ("name-with-plus", "MQTT-3.3.2-2", BOTH, lambda v, n: publish(v, f"{n}/+")),
    ("name-with-hash", "MQTT-3.3.2-2", BOTH, lambda v, n: publish(v, f"{n}/#")),
    ("name-with-null", "MQTT-4.7.3-2", BOTH, lambda v, n: publish(v, f"{n}/\0")),
    ("name-with-surrogate", "MQTT-1.5.4-1", BOTH, lambda v, n: publish(v, n.encode() + b"/\xed\xa0\x80")),
    ("name-with-overlong-utf-8", "MQTT-1.5.4-1", BOTH, lambda v, n: publish(v, n.encode() + b"/\xc0\x80")),
    ("empty-name", "MQTT-4.7.3-1", BOTH, lambda v, n: publish(v, "")),
    ("alias-0", "MQTT-3.3.2-8", (V5,), lambda v, n: publish(v, n, alias=0)),
    ("alias-above-maximum", "MQTT-3.3.2-9", (V5,), lambda v, n: publish(v, n, alias=65535)),
    ("unknown-alias", "section 3.3.4", (V5,), lambda v, n: publish(v, "", alias=1)),
    ("publish-with-subscription-id", "MQTT-3.3.4-6", (V5,), lambda v, n: publish(v, n, subscription_ids=1)),
    ("response-topic-with-wildcard", "MQTT-3.3.2-14", (V5,), lambda v, n: publish(v, n, response_topic="a/#")),
    ("two-content-types", "section 3.3.2.3.9", (V5,), lambda v, n: publish(v, n, content_type=["a", "b"])),
    ("user-property-with-null", "MQTT-1.5.4-2", (V5,), lambda v, n: publish(v, n, user=("a", "\0"))),
    ("unknown-property", "section 2.2.2.2", (V5,), lambda v, n: frame(Kind.PUBLISH, 0, string(n) + b"\x02\x7f\0")),
    ("subscribe-without-flags", "MQTT-3.8.1-1", BOTH, lambda v, n: with_flags(0, subscribe(v, {n: 0}))),
    ("subscribe-without-filter", "MQTT-3.8.3-2", BOTH, lambda v, n: subscribe(v, {})),
    ("subscribe-with-packet-id-0", "MQTT-2.2.1-3", BOTH, lambda v, n: subscribe(v, {n: 0}, 0)),
    ("subscribe-with-qos-3", "section 3.8.3.1", BOTH, lambda v, n: subscribe(v, {n: 3})),
    ("subscribe-with-reserved-bits", "MQTT-3.8.3-5", BOTH, lambda v, n: subscribe(v, {n: 0x40})),
    ("subscribe-with-options-of-5", "3.1.1: MQTT-3-8.3-4", (V311,), lambda v, n: subscribe(v, {n: NO_LOCAL})),
    ("retain-handling-3", "section 3.8.3.1", (V5,), lambda v, n: subscribe(v, {n: 0x30})),
    ("subscription-id-0", "section 3.8.2.1.2", (V5,), lambda v, n: subscribe(v, {n: 0}, subscription_ids=0)),
    ("shared-with-no-local", "MQTT-3.8.3-4", (V5,), lambda v, n: subscribe(v, {f"$share/g/{n}": NO_LOCAL})),
    ("filter-with-null", "MQTT-4.7.3-2", BOTH, lambda v, n: subscribe(v, {f"{n}/\0": 0})),
    ("unsubscribe-without-flags", "MQTT-3.10.1-1", BOTH, lambda v, n: with_flags(0, unsubscribe(v, [n]))),
    ("unsubscribe-without-filter", "MQTT-3.10.3-2", BOTH, lambda v, n: unsubscribe(v, [])),
    ("disconnect-with-flags", "MQTT-3.14.1-1", BOTH, lambda v, n: with_flags(1, disconnect())),
    ("disconnect-adds-an-expiry", "section 3.14.2.2.2", (V5,), lambda v, n: disconnect(session_expiry=60)),
]


def a_bad_first_packet_ends_the_connection(scene: Scene, encode: Encoder) -> None:
    """Version 5 may state a reason (MQTT-3.1.4-1). Version 3.1.1 may not accept the connection either."""
    packet = encode(scene.version, scene.prefix)
    device = scene.open() if packet[0] == Kind.CONNECT << 4 else scene.open(at=scene.servers.mqtt_only_address)
    device.send(packet, frame(Kind.PINGREQ), disconnect())
    responses = [(it.kind, it.reason != 0) for it in device.until_closed()]
    expect(responses in ([], [(Kind.CONNACK, True)]), True, f"a refusal in {device.pending}")


def a_bad_later_packet_ends_the_connection(scene: Scene, encode: Encoder, more_reasons: tuple[int, ...]) -> None:
    """MQTT-4.13.1-1. The will shows that the server took the packet for an error."""
    watcher, device = scene.subscriber(), scene.connect(will=Will(scene.name("will")))
    device.send(encode(scene.version, scene.prefix))
    device.expect_closed(*GENERAL_REASONS, *more_reasons)
    watcher.expect_next("gone")


for name, _, versions, encoder in FIRST_PACKETS:
    scenario(GROUP, *versions, label=name, encode=encoder)(a_bad_first_packet_ends_the_connection)
for name, _, versions, encoder in LATER_PACKETS:
    specific = tuple(code for word, code in {"filter": 0x8F, "name": 0x90, "topic": 0x90, "alias": 0x94}.items() if word in name)
    scenario(GROUP, *versions, label=name, encode=encoder, more_reasons=specific)(a_bad_later_packet_ends_the_connection)


@scenario(GROUP, *BOTH)
def the_first_packet_must_be_connect(scene: Scene) -> None:
    """MQTT-3.1.0-1."""
    watcher = scene.subscriber()
    device = scene.open(at=scene.servers.mqtt_only_address)
    device.send(publish(scene.version, scene.name(), "early", 1))
    expect(device.until_closed(), [], "responses")
    watcher.expect_only()


@scenario(GROUP, *BOTH)
def an_invalid_filter_is_refused(scene: Scene) -> None:
    """MQTT-4.7.1-1, MQTT-4.7.1-2, MQTT-4.7.3-1, MQTT-4.8.2-1, MQTT-4.8.2-2: in SUBACK, or by closing the connection."""
    for text in "", "a/#/b", "a#", "a/+b", "$share/g", "$share/g/", "$share//a", "$share/+/a":
        device = scene.connect()
        device.send(subscribe(scene.version, {text: 0}))
        try:
            expect(device.take(Kind.SUBACK).reason >= 0x80, True, f"a refusal of {text!r}")
        except Closed:
            device.expect_closed(*GENERAL_REASONS, 0x8F)


@scenario(GROUP, *BOTH)
def an_oversized_packet_is_refused_by_its_header(scene: Scene) -> None:
    """MQTT-3.2.2-15."""
    limit = scene.connect(version=V5).connack.properties["maximum_packet_size"]
    device = scene.connect()
    device.send(b"\x30", varint(limit), string(scene.name()))
    device.expect_closed(0x95)


@scenario(GROUP, *BOTH, label="pubrec-for-qos-1", qos=1, wrong=Kind.PUBREC)
@scenario(GROUP, *BOTH, label="pubcomp-for-qos-1", qos=1, wrong=Kind.PUBCOMP)
@scenario(GROUP, *BOTH, label="puback-for-qos-2", qos=2, wrong=Kind.PUBACK)
@scenario(GROUP, *BOTH, label="pubcomp-for-qos-2", qos=2, wrong=Kind.PUBCOMP)
def a_wrong_acknowledgement_ends_the_connection(scene: Scene, qos: int, wrong: Kind) -> None:
    """Sections 4.3.2 and 4.3.3. The session keeps the message."""
    device = scene.persistent().subscribe(scene.name(), qos)
    scene.connect().publish(scene.name(), "kept", qos)
    device.send(acknowledgement(wrong, device.take(Kind.PUBLISH).id))
    device.expect_closed(0x82)
    scene.resume(device).expect_only("kept")


@scenario(GROUP, *BOTH)
def a_repeated_release_may_be_completed_after_its_id_is_used_again(scene: Scene) -> None:
    """The client completes an exchange of its last connection, and then answers the PUBREL that the server has repeated."""
    device, publisher = scene.persistent().subscribe(scene.name(), 2), scene.connect()
    publisher.publish(scene.name(), "first", 2)
    first = device.take(Kind.PUBLISH)
    device.send(acknowledgement(Kind.PUBREC, first.id))
    device.take(Kind.PUBREL)
    device = scene.resume(device)
    device.send(acknowledgement(Kind.PUBCOMP, first.id))
    device.take(Kind.PUBREL)
    device.ping()
    publisher.publish(scene.name(), "second", 2)
    second = device.take(Kind.PUBLISH)
    device.send(acknowledgement(Kind.PUBCOMP, first.id))
    expect(device.acknowledge(second).text, "second", "the message")
    device.expect_only()
