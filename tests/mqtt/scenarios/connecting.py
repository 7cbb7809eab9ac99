"""CONNECT, keep-alive and transports."""

import time

from tests.harktest.mqtt import packets
from tests.harktest.mqtt.packets import BRIDGE, V5, V31, V311, Kind, Will
from tests.harktest.mqtt.transports import CONTINUATION, PING, TEXT, Stream, WebSocket
from tests.harktest.waiting import expect

from .scene import ALL, BOTH, Scene, scenario

GROUP = "conformance"


@scenario(GROUP, *BOTH)
def silence_ends_the_connection(scene: Scene) -> None:
    """MQTT-3.1.2-22: after one and a half keep-alive periods, and with the will."""
    watcher = scene.subscriber()
    started = time.monotonic()
    scene.connect(keep_alive=2, will=Will(scene.name())).expect_closed(0x8D)
    expect(time.monotonic() - started > 2.5, True, "the connection outlasts its keep-alive period")
    watcher.expect_only("gone")


@scenario(GROUP, *BOTH)
def any_packet_keeps_the_connection(scene: Scene) -> None:
    """MQTT-3.12.4-1. A keep-alive of 0 turns the timer off."""
    pinging, publishing, silent = scene.connect(keep_alive=2), scene.connect(keep_alive=2), scene.connect(keep_alive=0)
    for _ in range(8):
        time.sleep(0.5)
        pinging.send(packets.frame(Kind.PINGREQ))
        publishing.publish(scene.name(), "alive", 0)
    for device in pinging, publishing, silent:
        device.expect_only()
    expect([it.kind for it in pinging.pending], [Kind.PINGRESP] * 8, "the responses")


@scenario(GROUP, V5)
def connack_restricts_no_feature(scene: Scene) -> None:
    """MQTT-3.2.2-9, MQTT-3.2.2-13, MQTT-3.1.2-28."""
    values = scene.connect().connack.properties
    for feature in "retain", "wildcards", "subscription_ids", "sharing":
        expect(values.get(f"{feature}_available", 1), 1, feature)
    expect({"maximum_qos", "assigned_id", "response_information", "authentication_method"} & set(values), set(), "properties")


@scenario(GROUP, *BOTH)
def empty_client_ids_are_distinct(scene: Scene) -> None:
    """MQTT-3.1.3-6, MQTT-3.1.3-7, MQTT-3.2.2-16."""
    devices = [scene.connect("").subscribe(scene.name()) for _ in range(2)]
    scene.connect().publish(scene.name(), "both")
    for device in devices:
        device.expect_next("both")
    if scene.version == V5:
        expect(len({it.connack.properties["assigned_id"] for it in devices} - {""}), 2, "assigned ids")


@scenario(GROUP, V5)
def an_assigned_id_resumes_its_session(scene: Scene) -> None:
    """MQTT-3.1.3-7."""
    device = scene.connect("", session_expiry=3600).subscribe(scene.name())
    device.disconnect()
    scene.connect().publish(scene.name(), "kept")
    scene.persistent(device.connack.properties["assigned_id"], present=True).expect_only("kept")


@scenario(GROUP, V311)
def a_persistent_session_needs_a_client_id(scene: Scene) -> None:
    """3.1.1: MQTT-3.1.3-8, MQTT-3.2.2-4, MQTT-3.2.2-5."""
    device = scene.try_connect("", clean=False)
    expect((device.connack.reason, device.connack.session_present, device.until_closed()), (2, False, []), "the refusal")


@scenario(GROUP, *BOTH)
def client_ids_may_be_long_and_are_case_sensitive(scene: Scene) -> None:
    """MQTT-3.1.3-5."""
    devices = [scene.connect(scene.prefix + it) for it in ("a" * 12, "A" * 12, " /+#:ü.*" + "x" * 300)]
    for device in devices:
        device.subscribe(scene.name())
    scene.connect().publish(scene.name(), "all")
    for device in devices:
        device.expect_next("all")


@scenario(GROUP)
def an_unknown_version_is_refused(scene: Scene) -> None:
    """MQTT-3.1.2-2, in the words of either version."""
    device = scene.open()
    device.send(packets.connect(6, device.id))
    expect([(it.kind, it.reason in (0x01, 0x84)) for it in device.until_closed()], [(Kind.CONNACK, True)], "the refusal")


@scenario(GROUP, V5)
def an_unknown_authentication_method_is_refused(scene: Scene) -> None:
    """MQTT-4.12.0-1, MQTT-3.2.2-6, MQTT-3.2.2-7."""
    device = scene.try_connect(authentication_method="UNKNOWN")
    expect((device.connack.reason, device.connack.session_present, device.until_closed()), (0x8C, False, []), "the refusal")


@scenario(GROUP, V5)
def packets_after_a_refused_connect_are_ignored(scene: Scene) -> None:
    """MQTT-3.1.4-6."""
    watcher, device = scene.subscriber(), scene.open()
    device.send(packets.connect(V5, device.id, authentication_method="UNKNOWN"), packets.publish(V5, scene.name(), "no", 1))
    expect([it.kind for it in device.until_closed()], [Kind.CONNACK], "the responses")
    watcher.expect_only()


@scenario(GROUP, *ALL)
def a_client_need_not_wait_for_connack(scene: Scene) -> None:
    """Section 3.1.4."""
    device, version = scene.open(), scene.version
    subscribe, publish = packets.subscribe(version, {scene.name(): 1}), packets.publish(version, scene.name(), "early", 1, 2)
    device.send(packets.connect(version, device.id), subscribe, publish)
    expect((device.take(Kind.CONNACK).reason, device.pending), (0, []), "the first packet")
    device.expect_only("early")


@scenario(GROUP, *BOTH)
def a_message_before_disconnect_is_delivered(scene: Scene) -> None:
    watcher, device = scene.subscriber(), scene.connect()
    device.send(packets.publish(scene.version, scene.name(), "last"), packets.disconnect())
    device.drop()
    watcher.expect_only("last")


@scenario(GROUP, *BOTH)
def packets_may_arrive_byte_by_byte(scene: Scene) -> None:
    watcher, device = scene.subscriber(), scene.open()
    for byte in packets.connect(scene.version, device.id) + packets.publish(scene.version, scene.name(), "x" * 130):
        device.send(bytes([byte]))
        time.sleep(0.002)
    watcher.expect_only("x" * 130)


@scenario(GROUP, V31, V311)
def a_bridge_gets_no_echo_and_the_retain_flag(scene: Scene) -> None:
    """Mosquitto's extension: the highest bit of the protocol level implies No Local and Retain As Published."""
    bridge = scene.connect(version=scene.version | BRIDGE).subscribe(scene.name("#"))
    bridge.publish(scene.name("own"), "own")
    scene.connect().publish(scene.name("other"), "other", retain=True)
    expect(bridge.expect_next("other")[0].retain, True, "the retain flag")


@scenario(GROUP, *BOTH)
def websocket_messages_split_packets_anywhere(scene: Scene) -> None:
    """MQTT-6.0.0-2."""
    stream, version = WebSocket(scene.servers.websocket_address), scene.version
    device = scene.open(at=stream)
    for byte in packets.connect(version, device.id):
        stream.write(bytes([byte]))
    device.expect_success(Kind.CONNACK)
    device.subscribe(scene.name())
    texts = ["a", "b" * 200, "c" * 70_000]
    data = b"".join(packets.publish(version, scene.name(), it) for it in texts)
    stream.write(data[:1])
    stream.write(data[1:300], final=False)
    stream.write(b"", PING)
    stream.write(data[300:], CONTINUATION)
    device.expect_only(*texts)


@scenario(GROUP)
def a_websocket_text_frame_ends_the_connection(scene: Scene) -> None:
    """MQTT-6.0.0-1."""
    stream = WebSocket(scene.servers.websocket_address)
    device = scene.connect(at=stream, version=V311)
    stream.write(packets.publish(V311, scene.name(), "text", 1), TEXT)
    device.expect_closed()


@scenario(GROUP)
def all_transports_reach_the_same_names(scene: Scene) -> None:
    servers = scene.servers
    address, tls = servers.open.address, servers.tls()
    with_alpn = servers.tls()
    with_alpn.set_alpn_protocols(["mqtt"])
    streams = [Stream(servers.mqtt_only_address), Stream(address, tls), Stream(address, with_alpn), WebSocket(address, tls)]
    streams.append(WebSocket(address, path="/", protocol="mqttv3.1"))
    devices = [scene.connect(at=it).subscribe(scene.name()) for it in streams]
    for device in devices:
        device.publish(scene.name(), device.id)
    for device in devices:
        device.expect_only(*(it.id for it in devices))
