"""An MQTT client that sends only what a scenario asks for."""

import itertools
import secrets
from collections.abc import Iterable
from contextlib import suppress
from typing import Any, Self

from tests.harktest.waiting import Failure, NotYet, brief, expect

from . import packets
from .packets import BRIDGE, V5, Kind, Packet
from .transports import Stream


class Closed(NotYet):
    """The server closed the connection."""


class Device:
    connack: Packet

    def __init__(self, stream: Stream, version: int, client_id: str) -> None:
        self.stream = stream
        self.version = version & ~BRIDGE
        self.id = client_id
        # The name to which `drain` publishes.
        self.sentinel = f"sentinels/{client_id}"
        # Packets that arrived while the scenario waited for another kind.
        self.pending: list[Packet] = []
        self._packet_ids = itertools.cycle(range(1000, 1 << 16))

    def send(self, *data: bytes) -> None:
        try:
            self.stream.write(b"".join(data))
        except ConnectionError as error:
            raise Closed(f"{self.id} cannot send: {error}") from None

    def take(self, kind: Kind, packet_id: int | None = None) -> Packet:
        """Returns the next packet of this kind, and keeps the others."""
        for n in itertools.count():
            if n == len(self.pending):
                self.pending.append(self._read(kind.name))
            if self.pending[n].kind == kind and packet_id in (None, self.pending[n].id):
                break
        return self.pending.pop(n)

    def next_packet(self) -> Packet:
        return self.pending.pop(0) if self.pending else self._read("a packet")

    def subscribe(self, text: str, options: int = 1, **properties: Any) -> Self:
        expect(self.try_subscribe({text: options}, **properties), [options & 3], f"the QoS granted for {text}")
        return self

    def try_subscribe(self, filters: dict[str, int], **properties: Any) -> list[int]:
        packet_id = next(self._packet_ids)
        self.send(packets.subscribe(self.version, filters, packet_id, **properties))
        return self.take(Kind.SUBACK, packet_id).reasons

    def unsubscribe(self, *filters: str) -> list[int]:
        packet_id = next(self._packet_ids)
        self.send(packets.unsubscribe(self.version, list(filters), packet_id))
        return self.take(Kind.UNSUBACK, packet_id).reasons

    def publish(self, name: str, payload: str | bytes, qos: int = 1, **options: Any) -> None:
        """Publishes a message, and completes its exchange."""
        packet_id = next(self._packet_ids)
        self.send(packets.publish(self.version, name, payload, qos, packet_id, **options))
        if qos:
            self.expect_success(Kind.PUBACK if qos == 1 else Kind.PUBREC, packet_id)
        if qos == 2:
            self.release(packet_id)

    def publish_all(self, messages: Iterable[tuple[str, str | bytes]], window: int = 16, **options: Any) -> None:
        """Publishes with QoS 1, a window at a time. The acknowledgements must be in order (MQTT-4.6.0-2)."""
        remaining = iter(messages)
        while batch := {next(self._packet_ids): it for it in itertools.islice(remaining, window)}:
            self.send(*(packets.publish(self.version, *message, 1, n, **options) for n, message in batch.items()))
            expect([self.expect_success(Kind.PUBACK).id for _ in batch], list(batch), "the order of PUBACKs")

    def release(self, packet_id: int) -> None:
        self.send(packets.acknowledgement(Kind.PUBREL, packet_id))
        self.expect_success(Kind.PUBCOMP, packet_id)

    def expect_success(self, kind: Kind, packet_id: int | None = None) -> Packet:
        packet = self.take(kind, packet_id)
        expect(packet.reason < 0x80, True, f"success in {packet}")
        return packet

    def receive(self) -> Packet:
        """Returns the next message, and completes its exchange."""
        return self.acknowledge(self.take(Kind.PUBLISH))

    def acknowledge(self, message: Packet) -> Packet:
        if message.qos == 1:
            self.send(packets.acknowledgement(Kind.PUBACK, message.id))
        elif message.qos == 2:
            self.send(packets.acknowledgement(Kind.PUBREC, message.id))
            self.expect_success(Kind.PUBREL, message.id)
            self.send(packets.acknowledgement(Kind.PUBCOMP, message.id))
        return message

    def drain(self) -> list[Packet]:
        """Publishes a sentinel to itself, and returns the messages that arrive before it."""
        sentinel = secrets.token_bytes(8)
        self.subscribe(self.sentinel).publish(self.sentinel, sentinel)
        messages = []
        while (message := self.receive()).payload != sentinel:
            messages.append(message)
        # An earlier sentinel can come again after a crash.
        return [it for it in messages if it.name != self.sentinel]

    def expect_next(self, *texts: str) -> list[Packet]:
        received = (it for it in iter(self.receive, None) if it.name != self.sentinel)
        messages = list(itertools.islice(received, len(texts)))
        expect([it.text for it in messages], list(texts), f"the messages of {self.id}")
        return messages

    def expect_only(self, *texts: str) -> list[Packet]:
        """Receives these messages in order, and checks that no other was published for this client so far."""
        messages = self.expect_next(*texts)
        expect(self.drain(), [], f"further messages for {self.id}")
        return messages

    def ping(self) -> None:
        self.send(packets.frame(Kind.PINGREQ))
        self.take(Kind.PINGRESP)

    def disconnect(self, reason: int = 0, **properties: Any) -> None:
        self.send(packets.disconnect(reason, **properties))
        self.until_closed()

    def drop(self) -> None:
        """Closes the connection without DISCONNECT."""
        self.stream.close()

    def until_closed(self) -> list[Packet]:
        """Waits until the server closes the connection, and returns the packets that were not taken."""
        with suppress(Closed):
            while True:
                self.pending.append(self._read("the end of the connection"))
        self.drop()
        return self.pending

    def expect_closed(self, *reasons: int) -> None:
        """The server must close the connection, in version 5 with one of the reasons, and send nothing else."""
        last = self.until_closed()
        expect([it.kind for it in last], [Kind.DISCONNECT] if self.version == V5 else [], f"the last packets, {brief(last)}")
        if last and last[0].reason not in reasons:
            raise Failure(f"expected the reason {' or '.join(map(hex, reasons))}, got {last[0].reason:#x}: {last[0].properties}")

    def _read(self, awaited: str) -> Packet:
        try:
            first, length = self.stream.read(1)[0], 0
            for shift in range(0, 28, 7):
                byte = self.stream.read(1)[0]
                length |= (byte & 0x7F) << shift
                if byte < 0x80:
                    break
            return packets.decode(self.version, first, self.stream.read(length))
        except EOFError:
            raise Closed(f"{self.id} was disconnected before {awaited}, after {brief(self.pending)}") from None
        except TimeoutError:
            raise Failure(f"{self.id} timed out waiting for {awaited}, after {brief(self.pending)}") from None
