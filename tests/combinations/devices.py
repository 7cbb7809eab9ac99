"""MQTT clients. The topic claims all names, so a message's key is its name."""

import uuid
from collections.abc import Collection
from contextlib import suppress
from pathlib import Path

from tests.harktest.cluster import Cluster
from tests.harktest.mqtt import packets
from tests.harktest.mqtt.device import Closed, Device
from tests.harktest.mqtt.packets import V5, V311, Kind, Packet, Will
from tests.harktest.mqtt.transports import Stream
from tests.harktest.node import Node
from tests.harktest.waiting import Failure, NotYet, eventually, expect

from .model import Message, Model, Record
from .readers import Reader

# The reasons in CONNACK after which a client tries again, in MQTT 3 and 5.
UNAVAILABLE = 0x03, 0x88, 0x89


class Session:
    """A session with at most one connection. It is persistent, unless it is `clean`."""

    def __init__(self, version: int, client_id: str, *, clean: bool = False, will: Will | None = None) -> None:
        self.will = will
        self.clean = clean
        self.version = version
        self.client_id = client_id
        self.device: Device | None = None

    def connect(self, node: Node) -> Device:
        self.disconnect()
        try:
            device = self.device = Device(Stream(node.address), self.version, self.client_id)
        except ConnectionError as error:
            raise NotYet(f"{self.client_id} cannot connect: {error}") from None
        device.send(
            packets.connect(self.version, self.client_id, clean=self.clean, keep_alive=0, will=self.will, session_expiry=3600)
        )
        device.connack = device.take(Kind.CONNACK)
        if reason := device.connack.reason:
            raise (NotYet if reason in UNAVAILABLE else Failure)(f"{self.client_id} was refused: {device.connack}")
        return device

    def disconnect(self) -> None:
        if self.device:
            with suppress(Closed):
                self.device.disconnect()
        self.drop()

    def drop(self) -> None:
        if self.device:
            self.device.drop()
        self.device = None


def retained_values(node: Node, names: Collection[str]) -> dict[str, str]:
    """Returns the retained messages that a new subscriber gets. Waits until it has one for each name."""
    session = Session(V311, f"newcomer-{uuid.uuid4()}", clean=True)
    try:
        device, values = session.connect(node), dict[str, str]()
        device.try_subscribe(dict.fromkeys(names, 0))
        while len(values) < len(names):
            packet = device.receive()
            if packet.retain:
                values[packet.name] = packet.text
            elif packet.name not in values:
                # In gossip mode a value may reach the node after the subscription. It is then sent as a live message.
                raise NotYet(f"the value of {packet.name} came without the retain flag")
        return values
    finally:
        session.drop()


class Publisher:
    """Publishes with QoS 1, and keeps its connection to one node."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self.session = Session(V311, f"publisher-{node.data.name}")

    def publish(self, messages: list[Message], *, retain: bool = False) -> None:
        def attempt() -> None:
            device = self._connected()
            try:
                device.publish_all(((it.key, it.value) for it in messages), retain=retain)
            except Closed:
                for message in messages:
                    message.may_repeat = True
                raise

        eventually(attempt)

    def _connected(self) -> Device:
        if device := self.session.device:
            with suppress(Closed):
                device.ping()
                return device
        return self.session.connect(self._node)


class ExactPublisher:
    """Publishes with QoS 2, and loses its connection before each last PUBREC. It resends that message on its next node."""

    def __init__(self) -> None:
        self._session = Session(V5, "exact-publisher")
        # By packet id: the messages without a PUBREC, and the exchanges without a PUBCOMP.
        self.unconfirmed: dict[int, Message] = {}
        self._unreleased: set[int] = set()

    def publish(self, node: Node, messages: list[Message]) -> None:
        """Without messages, only completes the open exchange."""
        sent = set(self.unconfirmed)
        first_id = max(sent, default=0) % 16 + 1
        for packet_id, message in enumerate(messages, first_id):
            message.qos, self.unconfirmed[packet_id] = 2, message
            # The node gives a message with QoS 2 an id.
            message.has_id = True

        def attempt() -> None:
            try:
                device = self._session.connect(node)
                for packet_id, it in self.unconfirmed.items():
                    is_repeat = packet_id in sent
                    sent.add(packet_id)
                    device.send(packets.publish(V5, it.key, it.value, 2, packet_id, dup=is_repeat))
                for packet_id, it in list(self.unconfirmed.items()):
                    if (response := device.take(Kind.PUBREC, packet_id)).reason >= 0x80:
                        raise Failure(f"an MQTT publish was refused: {response}")
                    if not messages or it is not messages[-1]:
                        del self.unconfirmed[packet_id]
                        self._unreleased.add(packet_id)
                for packet_id in list(self._unreleased):
                    device.send(packets.acknowledgement(Kind.PUBREL, packet_id))
                    device.take(Kind.PUBCOMP, packet_id)
                    self._unreleased.remove(packet_id)
            finally:
                self._session.drop()

        if self.unconfirmed:
            eventually(attempt)


class Subscriber(Reader):
    """Keeps its connection until that breaks, and then resumes through the node of the next step."""

    outlives_topic = True
    starts_at_end = True
    version, qos, topic_filter = V311, 1, "#"

    def __init__(self, cluster: Cluster, directory: Path) -> None:
        super().__init__(cluster, directory)
        self.session = Session(self.version, type(self).__name__)
        self._is_subscribed = False
        self._received: list[Packet] = []
        # The ids of the QoS 2 messages that await their PUBREL.
        self._unreleased: set[int] = set()

    def advance(self, node: Node) -> None:
        try:
            device = self.session.device or self._resume(node)
            device.ping()
            while device.pending:
                self._handle(device, device.pending.pop(0))
        except NotYet:
            self.session.drop()
            raise

    def check(self, name: str, model: Model) -> None:
        for packet in self._received:
            message = model.messages.get(packet.text)
            if message and (packet.name, packet.qos) != (message.key, min(message.qos, self.qos)):
                raise Failure(f"{name} got another name or QoS: {packet} for {message}")
        super().check(name, model)

    def repeatable(self, model: Model) -> set[str]:
        if not self.has_seen_fault:
            return set()
        return {it.value for it in model.messages.values() if min(it.qos, self.qos) < 2 or model.had_local_sessions}

    def close(self) -> None:
        self.session.drop()

    def _resume(self, node: Node) -> Device:
        device = self.session.connect(node)
        if not self._is_subscribed:
            device.subscribe(self.topic_filter, self.qos)
            self._is_subscribed = True
        elif not device.connack.session_present:
            raise Failure(f"an MQTT session is lost: {device.id}")
        return device

    def _handle(self, device: Device, packet: Packet) -> None:
        if packet.kind == Kind.PUBREL:
            self._unreleased.discard(packet.id)
            device.send(packets.acknowledgement(Kind.PUBCOMP, packet.id))
        elif packet.kind == Kind.PUBLISH:
            if packet.qos < 2 or packet.id not in self._unreleased:
                self._received.append(packet)
                self.records.append(Record(-1, -1, packet.text))
            if packet.qos == 2:
                self._unreleased.add(packet.id)
            device.send(packets.acknowledgement(Kind.PUBREC if packet.qos == 2 else Kind.PUBACK, packet.id))


class ExactSubscriber(Subscriber):
    """Is offline between its steps, and resumes through the node of each."""

    version, qos = V5, 2

    def pause(self) -> None:
        self.session.disconnect()


class SharedSubscriber(Subscriber):
    keeps_order = False
    is_queue = True
    version, topic_filter = V5, "$share/workers/#"


class Newcomer(Subscriber):
    """Has a clean session. It must get the retained messages, and all later ones."""

    def __init__(self, cluster: Cluster, directory: Path, model: Model) -> None:
        super().__init__(cluster, directory)
        self.session = Session(self.version, f"newcomer-{uuid.uuid4()}", clean=True)
        self.earlier = set(model.messages)
        self._retained = model.retained.copy()

    def check(self, name: str, model: Model) -> None:
        expect({it.name: it.text for it in self._received if it.retain}, self._retained, f"the retained messages of {name}")
        super().check(name, model)


SUBSCRIBERS: dict[str, type[Reader]] = {"mqtt": Subscriber, "exact_mqtt": ExactSubscriber, "shared_mqtt": SharedSubscriber}
