"""CRC-32C, which the standard library lacks. A loop over all bytes would take most of a producer's time."""

# x^209 + x^144 + x^54 + x^39 + x^14 + 1 is a multiple of the checksum's polynomial, and so is its square. Hence, for words
# whose size is a power of two, a leading word can be removed and added to those at these distances.
DISTANCES = (65, 155, 170, 195, 209)


def crc32c(data: bytes | bytearray) -> int:
    if len(data) < 4:
        return _update(0xFFFFFFFF, data) ^ 0xFFFFFFFF

    # With the initial value in the first bytes, leading zeros make no difference.
    rest = bytes(it ^ 0xFF for it in data[:4]) + data[4:]
    while len(rest) > 4 * DISTANCES[-1]:
        # Words of this size leave at most half of the bytes.
        size = 1 << (len(rest) // (2 * DISTANCES[-1])).bit_length() - 1
        rest = _reduce(rest, size)
    return _update(0, rest) ^ 0xFFFFFFFF


def _reduce(data: bytes, size: int) -> bytes:
    """Returns 209 words that have the same remainder as the data."""
    padded = bytes(-len(data) % size) + data
    words = [int.from_bytes(padded[at : at + size], "little") for at in range(0, len(padded), size)]

    for index in range(len(words) - DISTANCES[-1]):
        word = words[index]
        for distance in DISTANCES:
            words[index + distance] ^= word
    return b"".join(it.to_bytes(size, "little") for it in words[-DISTANCES[-1] :])


def _update(state: int, data: bytes | bytearray) -> int:
    for byte in data:
        state = state >> 8 ^ _TABLE[state & 0xFF ^ byte]
    return state


def _table_entry(state: int) -> int:
    for _ in range(8):
        state = state >> 1 ^ (0x82F63B78 if state & 1 else 0)
    return state


_TABLE = [_table_entry(it) for it in range(256)]
