"""Each door takes a token, and ends its connection when the token expires."""

import queue
import time
from collections.abc import Callable
from functools import partial

import grpc
from paho.mqtt.client import Client, MQTTv5
from paho.mqtt.enums import CallbackAPIVersion
from websockets.exceptions import ConnectionClosed, InvalidStatus
from websockets.sync.client import connect

from tests.harktest.http import request
from tests.harktest.issuers import Key
from tests.harktest.options import OPTIONS
from tests.harktest.threads import in_background
from tests.harktest.waiting import NotYet, eventually, expect, until

from .scene import Scene, expect_refusal, scenario


def event_stream(address: str, token: str) -> str:
    return request(address, f"/topics/t/stream?from=earliest&access_token={token}").decode()


def long_poll(address: str, token: str) -> str:
    try:
        return request(address, "/poll?topic=t&from=latest&timeout_ms=60000", token=token).decode()
    except NotYet as refusal:
        return str(refusal)


def websocket(address: str, token: str) -> str:
    try:
        with connect(f"ws://{address}/topics/t/ws?access_token={token}", proxy=None, open_timeout=OPTIONS.deadline) as socket:
            frames = []
            while True:
                try:
                    frames.append(socket.recv(OPTIONS.deadline))
                except ConnectionClosed as closed:
                    return f"{frames} {closed}"
    except InvalidStatus as refusal:
        return str(refusal)


def grpc_stream(address: str, token: str) -> str:
    with grpc.insecure_channel(address, [("grpc.enable_http_proxy", 0)]) as channel:
        # The request's field 1, the topic, is "t".
        call = channel.unary_stream("/hark.v1.Hark/Subscribe")(
            b"\x0a\x01t", OPTIONS.deadline, [("authorization", f"Bearer {token}")]
        )
        try:
            return str(list(call))
        except grpc.RpcError:
            return str(call.details())


class Device:
    def __init__(self, address: str, token: str, will: str | None = None) -> None:
        self._events: queue.Queue[str] = queue.Queue()
        self.client = Client(CallbackAPIVersion.VERSION2, protocol=MQTTv5, reconnect_on_failure=False)
        self.client.username_pw_set("any", token)
        if will:
            self.client.will_set(will, "gone", qos=1)
        self.client.on_connect = lambda _client, _data, _flags, code, about: self._events.put(f"{code} {about}")
        self.client.on_disconnect = lambda *_: self._events.put("disconnected")
        host, port = address.split(":")
        self.client.connect(host, int(port))
        self.client.loop_start()
        if not (connack := self.next_event()).startswith("Success"):
            raise NotYet(connack)

    def next_event(self) -> str:
        return self._events.get(timeout=OPTIONS.deadline)


def mqtt(address: str, token: str) -> str:
    return Device(address, token).next_event()


@scenario()
def connections_end_when_their_token_expires(scene: Scene) -> None:
    key = scene.trusted_key()
    scene.publish(key.token(), "t")

    # On a busy machine the token can expire before the connection opens, so this is repeated.
    def check(follow: Callable[[str, str], str]) -> None:
        expires = time.time() + 3
        ending = follow(scene.address, key.token(exp=expires))
        expected = "disconnected" if follow is mqtt else "the login has ended: the token has expired"
        expect(expected in ending, True, f"{follow.__name__} ends with {ending!r}")
        assert time.time() > expires - 0.01, f"{follow.__name__} ended early"

    doors = [event_stream, long_poll, websocket, grpc_stream, mqtt]
    for running in [in_background(partial(eventually, partial(check, it))) for it in doors]:
        running.result()


@scenario()
def a_device_has_its_own_names_and_leaves_its_will(scene: Scene) -> None:
    key = scene.trusted_key()
    scene.hark("acl", "allow", "role:app:devices", "write", "--mqtt", "devices/{user}/#")
    token = key.token(sub="pump", roles="devices")
    expect_refusal(lambda: Device(scene.address, Key("P-256").token()), "Bad user name or password", "signature")
    expect_refusal(lambda: Device(scene.address, token, will="devices/pump/state"), "Not authorized")
    device = Device(scene.address, token, will="devices/app:pump/state")
    device.client.publish("devices/app:pump/data", "on", qos=1).wait_for_publish(OPTIONS.deadline)
    # New settings end the issuer's logins.
    scene.hark("issuer", "set", "app", "app", "--audience=other", f"--keys-file={scene.directory}/keys")
    expect(device.next_event(), "disconnected", "the device")
    until("the will is stored", lambda: [it["message"] for it in scene.server.records("mqtt")] == ["on", "gone"])
