"""Real clients with their defaults, and Mosquitto as a bridge."""

import queue
from pathlib import Path
from typing import Literal

from paho.mqtt import client as paho
from paho.mqtt.enums import CallbackAPIVersion

from tests.harktest.mqtt.packets import V5, V31, V311
from tests.harktest.options import OPTIONS
from tests.harktest.ports import free_address
from tests.harktest.processes import run
from tests.harktest.waiting import eventually, expect, until

from .scene import ALL, BOTH, Scene, scenario

GROUP = "ecosystem"
ECHO = Path(__file__).parents[1] / "node/echo.js"


@scenario(GROUP, *ALL, label="tcp", tls=False)
@scenario(GROUP, *BOTH, label="tls", tls=True)
def the_tools_of_mosquitto_work(scene: Scene, *, tls: bool) -> None:
    host, port = scene.servers.address.split(":")
    options = ["-h", host, "-p", port, *{V31: ["-V", "31"], V311: [], V5: ["-V", "5"]}[scene.version]]
    options += ["--cafile", str(scene.servers.authority)] if tls else []
    run(["mosquitto_pub", *options, "-t", scene.name("ready"), "-m", "yes", "-r"])
    subscriber = scene.start(["mosquitto_sub", *options, "-t", scene.name("#"), "-v"])
    lines = [f"{scene.name('ready')} yes"]

    def check() -> None:
        # A value that is retained during SUBSCRIBE may arrive twice.
        expect(list(dict.fromkeys(scene.file(".log").read_text().splitlines())), lines, "the output of mosquitto_sub")

    eventually(check)
    for qos in "012":
        run(["mosquitto_pub", *options, "-t", scene.name("1/temp"), "-m", f"2{qos}", "-q", qos])
        lines.append(f"{scene.name('1/temp')} 2{qos}")
        eventually(check)
    expect(subscriber.poll(), None, "the exit code of mosquitto_sub")


@scenario(GROUP, *BOTH, transport="tcp")
@scenario(GROUP, *BOTH, transport="websockets")
def paho_works(scene: Scene, transport: Literal["tcp", "websockets"]) -> None:
    host, port = (scene.servers.address if transport == "tcp" else scene.servers.websocket_address).split(":")
    protocol = paho.MQTTv5 if scene.version == V5 else paho.MQTTv311
    client = paho.Client(CallbackAPIVersion.VERSION2, protocol=protocol, transport=transport)
    events: queue.Queue[object] = queue.Queue()
    client.on_connect = lambda _client, _data, _flags, reason, _properties: events.put(str(reason))
    client.on_subscribe = lambda _client, _data, _id, reasons, _properties: events.put([it.value for it in reasons])
    client.on_message = lambda _client, _data, message: events.put((message.topic, message.payload, message.qos))
    client.connect(host, int(port))
    client.loop_start()
    scene.callback(client.loop_stop)
    scene.callback(client.disconnect)
    expect(events.get(timeout=OPTIONS.deadline), "Success", "CONNACK")
    client.subscribe(scene.name("#"), 2)
    expect(events.get(timeout=OPTIONS.deadline), [2], "SUBACK")
    for qos in range(3):
        sent = client.publish(scene.name(), "hello", qos)
        expect(events.get(timeout=OPTIONS.deadline), (scene.name(), b"hello", qos), "the message")
        until("the message is acknowledged", sent.is_published)


@scenario(GROUP, *BOTH, scheme="mqtt")
@scenario(GROUP, *BOTH, scheme="ws")
def mqtt_js_works(scene: Scene, scheme: str) -> None:
    url = f"ws://{scene.servers.websocket_address}/mqtt" if scheme == "ws" else f"mqtt://{scene.servers.address}"
    printed = run(["node", ECHO, url, scene.name(), str(scene.version)])
    expect(printed.splitlines(), [f"{scene.name()} {qos} sent with {qos}" for qos in range(3)], "the output of MQTT.js")


@scenario(GROUP, *BOTH)
def mosquitto_bridges_both_ways_without_loops(scene: Scene) -> None:
    address, settings = free_address(), scene.file(".conf")
    host, port = address.split(":")
    lines = [f"listener {port} {host}", "allow_anonymous true", f"connection {scene.prefix}", f"address {scene.servers.address}"]
    lines += [f"topic {scene.name('#')} both 1", *(["bridge_protocol_version mqttv50"] if scene.version == V5 else [])]
    settings.write_text("\n".join([*lines, ""]))
    here = scene.subscriber()
    here.publish(scene.name("ready"), "ready", retain=True)
    here.expect_next("ready")
    scene.start(["mosquitto", "-c", settings])
    until("Mosquitto listens", lambda: " running" in scene.file(".log").read_text())
    there = scene.connect(at=address).subscribe(scene.name("#"))
    there.expect_next("ready")

    # Each message follows any echo of the one before it over the bridge.
    for n, sender in enumerate([there, here, there, here]):
        sender.publish(scene.name(str(n)), str(n), retain=n < 2)
        for receiver in here, there:
            receiver.expect_next(str(n))
    for receiver in here, there:
        retained = receiver.subscribe(scene.name("#")).drain()
        expect(sorted(it.text for it in retained), ["0", "1", "ready"], "the retained messages")
