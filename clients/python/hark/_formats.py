"""Record batches and cursors, as the manual's page "Formats" specifies them."""

import base64
import struct
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import lru_cache
from itertools import islice

from ._checksum import crc32c

BATCH_HEADER_BYTES = 61
# The maximum size that a record adds to its fields: length, attributes, timestamp delta and offset delta.
RECORD_OVERHEAD_BYTES = 12
# The position at the end of a partition whose leader has not responded yet.
UNRESOLVED_END = 2**63 - 1

# The versions of the cursor format. The version is the first byte of a cursor.
_ONE_TOPIC = 1
_ONE_TOPIC_IN_RUNS = 2
_SNAPSHOT = 3
_SEVERAL_TOPICS = 48


class _Sizes(dict[int, bytes]):
    """Lengths and offset deltas as zigzag varints. The common ones are encoded once."""

    def __missing__(self, size: int) -> bytes:
        encoded = _varint(2 * size)
        if size < 1 << 14:
            self[size] = encoded
        return encoded


_SIZES = _Sizes()


def record_fields(key: bytes | None, value: bytes | None, headers: Sequence[tuple[bytes, bytes | None]]) -> bytes:
    """Encodes the part of a record that does not depend on its batch. The length of None is -1."""
    fields = (b"\1" if key is None else _SIZES[len(key)] + key) + (b"\1" if value is None else _SIZES[len(value)] + value)
    if not headers:
        return fields + b"\0"
    return b"".join([fields, _SIZES[len(headers)], *(_sized(name) + _sized(text) for name, text in headers)])


def batch(records: Sequence[bytes], timestamp: int, producer_id: int, epoch: int, sequence: int) -> bytes:
    parts = [struct.pack(">hiqqqhii", 0, len(records) - 1, timestamp, timestamp, producer_id, epoch, sequence, len(records))]
    for index, fields in enumerate(records):
        delta = _SIZES[index]
        # The attributes and the timestamp delta are zero.
        parts += (_SIZES[len(fields) + len(delta) + 2], b"\0\0", delta, fields)

    checked = b"".join(parts)
    return struct.pack(">qiibI", 0, 9 + len(checked), -1, 2, crc32c(checked)) + checked


@lru_cache(maxsize=4096)
def partition_of(key: bytes, partitions: int) -> int:
    """Chooses a partition with murmur2, as Hark and Kafka do."""
    if partitions == 1:
        return 0

    factor = 0x5BD1E995
    mask = 0xFFFFFFFF
    whole = len(key) - len(key) % 4
    state = 0x9747B28C ^ len(key)

    for (word,) in struct.iter_unpack("<I", key[:whole]):
        mixed = word * factor & mask
        state = (state * factor ^ (mixed ^ mixed >> 24) * factor) & mask
    if whole < len(key):
        state = (state ^ int.from_bytes(key[whole:], "little")) * factor & mask

    state = (state ^ state >> 13) * factor & mask
    return ((state ^ state >> 15) & 0x7FFFFFFF) % partitions


@dataclass
class Cursor:
    """A decoded cursor. A poll returns one for all its records, from which the client derives one for each."""

    # The bytes before the positions.
    head: bytes
    # The next offset of each partition, keyed by the prefix of the topic's id. In a cursor of one topic, that key is empty.
    topics: dict[bytes, dict[int, int]]
    # The bytes between the positions and the checksum, which only version 3 has. They are opaque, and stay unchanged.
    tail: bytes = b""

    @staticmethod
    def parse(text: str) -> Cursor | None:
        """Decodes a cursor that a node has sent. Returns None if its version is unknown."""
        data = base64.urlsafe_b64decode(text + "==")
        if data[0] in (_ONE_TOPIC, _ONE_TOPIC_IN_RUNS, _SNAPSHOT):
            rest = iter(data[17:-4])
            positions = _read_positions(rest) if data[0] == _ONE_TOPIC else _read_runs(rest)
            version = _SNAPSHOT if data[0] == _SNAPSHOT else _ONE_TOPIC
            return Cursor(bytes([version]) + data[1:17], {b"": positions}, bytes(rest))

        if data[0] != _SEVERAL_TOPICS:
            return None

        rest = iter(data[1:])
        # The revision, the origin's revision and time, and the kind of start. An offset or a time as the start has a value too.
        head = [_read_varint(rest) for _ in range(4)]
        if head[3] >= 2:
            head.append(_read_varint(rest))

        topics: dict[bytes, dict[int, int]] = {}
        for _ in range(_read_varint(rest)):
            positions = {}
            topics[bytes(islice(rest, 8))] = positions
            count, is_sparse = divmod(_read_varint(rest), 2)
            for n in range(count):
                partition = _read_varint(rest) if is_sparse else n
                positions[partition] = _read_varint(rest)
        return Cursor(data[:1] + b"".join(map(_varint, head)), topics)

    @property
    def awaits_topic(self) -> bool:
        return self.head == bytes([_ONE_TOPIC]) + bytes(16)

    def positions_in(self, topic_id: str) -> dict[int, int] | None:
        """Returns the positions in the topic with this id, or None if the cursor is not in that topic."""
        wanted = bytes.fromhex(topic_id)
        if self.head[0] == _SEVERAL_TOPICS:
            return self.topics.get(wanted[:8])
        return self.topics[b""] if self.head[1:] == wanted else None

    @property
    def is_resolved(self) -> bool:
        return all(UNRESOLVED_END not in positions.values() for positions in self.topics.values())

    def __str__(self) -> str:
        data = bytearray(self.head)

        if self.head[0] == _ONE_TOPIC:
            positions = self.topics.get(b"", {})
            data += _varint(len(positions))
            expected = 0
            for partition, offset in sorted(positions.items()):
                data += _varint(partition - expected) + _varint(offset)
                expected = partition + 1
        elif self.head[0] == _SNAPSHOT:
            data += _runs(self.topics.get(b"", {})) + self.tail
        else:
            data += _varint(len(self.topics))
            for topic, positions in self.topics.items():
                is_sparse = sorted(positions) != list(range(len(positions)))
                data += topic + _varint(2 * len(positions) + is_sparse)
                for partition, offset in sorted(positions.items()):
                    data += (_varint(partition) if is_sparse else b"") + _varint(offset)

        return base64.urlsafe_b64encode(data + struct.pack(">I", crc32c(data))).decode().rstrip("=")


def _read_positions(data: Iterator[int]) -> dict[int, int]:
    positions = {}
    partition = -1
    for _ in range(_read_varint(data)):
        partition += 1 + _read_varint(data)
        positions[partition] = _read_varint(data)
    return positions


def _read_runs(data: Iterator[int]) -> dict[int, int]:
    partitions: list[int] = []
    for _ in range(_read_varint(data)):
        first = (partitions[-1] + 1 if partitions else 0) + _read_varint(data)
        partitions += range(first, first + 1 + _read_varint(data))

    offsets = [0]
    while len(offsets) <= len(partitions):
        zigzag = _read_varint(data)
        delta = zigzag >> 1 ^ -(zigzag & 1)
        # A delta of 0 is followed by the number of further partitions with the same offset.
        count = 1 if zigzag else 1 + _read_varint(data)
        offsets += [offsets[-1] + delta] * count

    return dict(zip(partitions, offsets[1:], strict=True))


def _runs(positions: dict[int, int]) -> bytes:
    """Encodes each partition as a run of its own."""
    runs = b""
    offsets = b""
    expected = 0
    previous = 0

    for partition, offset in sorted(positions.items()):
        runs += _varint(partition - expected) + b"\0"
        delta = offset - previous
        offsets += _varint(delta << 1 ^ delta >> 63) if delta else b"\0\0"
        expected = partition + 1
        previous = offset

    return _varint(len(positions)) + runs + offsets


def _sized(data: bytes | None) -> bytes:
    """Prefixes the length as a zigzag varint, which is -1 for None."""
    return b"\1" if data is None else _SIZES[len(data)] + data


def _varint(number: int) -> bytes:
    data = bytearray()
    while number >= 0x80:
        data.append(number & 0x7F | 0x80)
        number >>= 7
    data.append(number)
    return bytes(data)


def _read_varint(data: Iterator[int]) -> int:
    number = 0
    shift = 0
    while (byte := next(data)) >= 0x80:
        number |= (byte & 0x7F) << shift
        shift += 7
    return number | byte << shift
