"""The packets of MQTT 3.1, 3.1.1 and 5. The encoders accept invalid values; the decoder is strict."""

from dataclasses import dataclass, field
from enum import IntEnum
from typing import Any

from tests.harktest.waiting import Failure, expect

# Protocol levels. A bridge sets the highest bit.
V31, V311, V5 = 3, 4, 5
BRIDGE = 0x80

Kind = IntEnum(
    "Kind",
    "CONNECT CONNACK PUBLISH PUBACK PUBREC PUBREL PUBCOMP SUBSCRIBE SUBACK UNSUBSCRIBE UNSUBACK PINGREQ PINGRESP DISCONNECT AUTH",
)

# Subscription options, beside the QoS.
NO_LOCAL, RETAIN_AS_PUBLISHED, RETAINED_IF_NEW, NO_RETAINED = 0x04, 0x08, 0x10, 0x20

# By name. A list stands for a property that occurs several times.
Properties = dict[str, Any]

# The identifier and type of each property. A number is the width of an integer.
PROPERTIES: dict[str, tuple[int, int | str]] = {
    "payload_format": (0x01, 1),
    "message_expiry": (0x02, 4),
    "content_type": (0x03, "text"),
    "response_topic": (0x08, "text"),
    "correlation_data": (0x09, "binary"),
    "subscription_ids": (0x0B, "varint"),
    "session_expiry": (0x11, 4),
    "assigned_id": (0x12, "text"),
    "server_keep_alive": (0x13, 2),
    "authentication_method": (0x15, "text"),
    "authentication_data": (0x16, "binary"),
    "request_problem_information": (0x17, 1),
    "will_delay": (0x18, 4),
    "request_response_information": (0x19, 1),
    "response_information": (0x1A, "text"),
    "server_reference": (0x1C, "text"),
    "reason_string": (0x1F, "text"),
    "receive_maximum": (0x21, 2),
    "alias_maximum": (0x22, 2),
    "alias": (0x23, 2),
    "maximum_qos": (0x24, 1),
    "retain_available": (0x25, 1),
    "user": (0x26, "pair"),
    "maximum_packet_size": (0x27, 4),
    "wildcards_available": (0x28, 1),
    "subscription_ids_available": (0x29, 1),
    "sharing_available": (0x2A, 1),
}
_NAMES = {identifier: name for name, (identifier, _) in PROPERTIES.items()}


@dataclass
class Will:
    name: str
    payload: str = "gone"
    qos: int = 1
    retain: bool = False
    properties: Properties = field(default_factory=dict)


@dataclass
class Packet:
    """A packet from the server."""

    kind: Kind
    id: int = 0
    reasons: list[int] = field(default_factory=list)
    properties: Properties = field(default_factory=dict)
    session_present: bool = False
    name: str = ""
    payload: bytes = b""
    qos: int = 0
    retain: bool = False
    dup: bool = False

    @property
    def reason(self) -> int:
        return self.reasons[0] if self.reasons else 0

    @property
    def text(self) -> str:
        return self.payload.decode()


def connect(
    version: int,
    client_id: str | bytes,
    *,
    clean: bool = True,
    keep_alive: int = 600,
    will: Will | None = None,
    user: str | None = None,
    password: str | None = None,
    more_flags: int = 0,
    protocol: str | None = None,
    **values: Any,
) -> bytes:
    level = version & ~BRIDGE
    flags, payload = more_flags | clean << 1, string(client_id)
    if will:
        flags |= 0x04 | will.qos << 3 | will.retain << 5
        payload += properties(level, will.properties) + string(will.name) + string(will.payload)
    for flag, value in (0x80, user), (0x40, password):
        if value is not None:
            flags, payload = flags | flag, payload + string(value)
    header = string(protocol or ("MQIsdp" if level == V31 else "MQTT")) + bytes([version, flags]) + keep_alive.to_bytes(2)
    return frame(Kind.CONNECT, 0, header + properties(level, values) + payload)


def publish(
    version: int,
    name: str | bytes,
    payload: str | bytes = "",
    qos: int = 0,
    packet_id: int = 1,
    *,
    retain: bool = False,
    dup: bool = False,
    **values: Any,
) -> bytes:
    header = string(name) + (packet_id.to_bytes(2) if qos else b"") + properties(version, values)
    return frame(Kind.PUBLISH, dup << 3 | qos << 1 | retain, header + as_bytes(payload))


def acknowledgement(kind: Kind, packet_id: int, reason: int = 0) -> bytes:
    return frame(kind, 2 if kind == Kind.PUBREL else 0, packet_id.to_bytes(2) + (bytes([reason]) if reason else b""))


def subscribe(version: int, filters: dict[str, int], packet_id: int = 1, **values: Any) -> bytes:
    payload = b"".join(string(text) + bytes([options]) for text, options in filters.items())
    return frame(Kind.SUBSCRIBE, 2, packet_id.to_bytes(2) + properties(version, values) + payload)


def unsubscribe(version: int, filters: list[str], packet_id: int = 1) -> bytes:
    return frame(Kind.UNSUBSCRIBE, 2, packet_id.to_bytes(2) + properties(version, {}) + b"".join(map(string, filters)))


def disconnect(reason: int = 0, **values: Any) -> bytes:
    return frame(Kind.DISCONNECT, 0, bytes([reason]) + properties(V5, values) if reason or values else b"")


def frame(kind: int, flags: int = 0, body: bytes = b"") -> bytes:
    return bytes([kind << 4 | flags]) + varint(len(body)) + body


def properties(version: int, values: Properties) -> bytes:
    if version != V5:
        return b""
    encoded = b""
    for name, value in values.items():
        identifier, form = PROPERTIES[name]
        for item in value if isinstance(value, list) else [value]:
            encoded += bytes([identifier]) + _encode(form, item)
    return varint(len(encoded)) + encoded


def _encode(form: int | str, value: Any) -> bytes:
    match form:
        case int():
            return int(value).to_bytes(form)
        case "varint":
            return varint(value)
        case "pair":
            return string(value[0]) + string(value[1])
        case _:
            return string(value)


def varint(number: int) -> bytes:
    return bytes([number]) if number < 0x80 else bytes([number & 0x7F | 0x80]) + varint(number >> 7)


def string(value: str | bytes) -> bytes:
    return len(as_bytes(value)).to_bytes(2) + as_bytes(value)


def as_bytes(value: str | bytes) -> bytes:
    return value.encode() if isinstance(value, str) else value


def decode(version: int, first: int, body: bytes) -> Packet:
    """Also checks the flags and the packet id (MQTT-2.1.3-1, MQTT-2.2.1-4, MQTT-3.2.2-1, MQTT-3.3.1-2, MQTT-3.3.1-4)."""
    packet, flags, fields = Packet(Kind(first >> 4)), first & 0x0F, _Fields(body)
    if packet.kind == Kind.PUBLISH:
        packet.dup, packet.qos, packet.retain = bool(flags & 8), flags >> 1 & 3, bool(flags & 1)
        packet.name = fields.value("text")
        packet.id = fields.value(2) if packet.qos else 0
        if packet.qos == 3 or (packet.qos and not packet.id) or (packet.dup and not packet.qos):
            raise Failure(f"an invalid header: {packet}")
        packet.properties = fields.properties() if version == V5 else {}
        packet.payload = fields.rest
        return packet
    expect(flags, 2 if packet.kind == Kind.PUBREL else 0, f"the flags of {packet.kind.name}")
    if packet.kind == Kind.CONNACK:
        present = fields.value(1)
        expect(present & 0xFE, 0, "the reserved flags of CONNACK")
        packet.session_present, packet.reasons = bool(present), [fields.value(1)]
    elif packet.kind not in (Kind.PINGRESP, Kind.DISCONNECT):
        packet.id = fields.value(2)
    has_list = packet.kind in (Kind.SUBACK, Kind.UNSUBACK)
    if version == V5 and fields.rest and not has_list and not packet.reasons:
        packet.reasons = [fields.value(1)]
    if version == V5 and fields.rest:
        packet.properties = fields.properties()
    if has_list:
        packet.reasons = list(fields.take(len(fields.rest)))
    expect(fields.rest, b"", f"the bytes after {packet}")
    return packet


class _Fields:
    def __init__(self, data: bytes) -> None:
        self.rest = data

    def take(self, count: int) -> bytes:
        taken, self.rest = self.rest[:count], self.rest[count:]
        expect(len(taken), count, "the length of a field")
        return taken

    def value(self, form: int | str) -> Any:
        match form:
            case int():
                return int.from_bytes(self.take(form))
            case "varint":
                low = self.value(1)
                return low if low < 0x80 else low & 0x7F | self.value("varint") << 7
            case "pair":
                return self.value("text"), self.value("text")
            case "text":
                return self.value("binary").decode()
            case _:
                return self.take(self.value(2))

    def properties(self) -> Properties:
        fields = _Fields(self.take(self.value("varint")))
        values: Properties = {}
        while fields.rest:
            name = _NAMES[fields.value(1)]
            value = fields.value(PROPERTIES[name][1])
            if name in ("user", "subscription_ids"):
                values.setdefault(name, []).append(value)
            else:
                expect(name in values, False, f"a second {name}")
                values[name] = value
        return values
