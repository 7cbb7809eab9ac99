"""Seals and opens Hark's sealed messages in Python; docs/security.md describes the format.

It needs the package `cryptography` with its module `hpke`.

    python sealed.py seal PUBLIC_KEY_FILE [RECORD_KEY] < message > envelope
    python sealed.py open SECRET_KEY_FILE [RECORD_KEY] < envelope > message
"""

import hashlib
import os
import sys

from cryptography.hazmat.primitives import hpke
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey, X25519PublicKey
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

SUITE = hpke.Suite(hpke.KEM.X25519, hpke.KDF.HKDF_SHA256, hpke.AEAD.AES_256_GCM)
START = b"\x89HS\x01"
INFO = b"hark-sealed-1"
RECIPIENT_BYTES = 88


def read_keys(text: str, prefix: str) -> list[bytes]:
    lines = (line.strip().lower() for line in text.splitlines())
    found = [bytes.fromhex(line.removeprefix(prefix)) for line in lines if line.startswith(prefix)]
    if not found or any(key[32:] != hashlib.sha256(key[:32]).digest()[:4] for key in found):
        raise ValueError(f"no valid key begins with {prefix}")
    return [key[:32] for key in found]


def key_id(key: X25519PublicKey) -> bytes:
    return hashlib.sha256(key.public_bytes_raw()).digest()[:8]


def associated(head: bytes, record_key: bytes | None) -> bytes:
    return head + (b"\x00" if record_key is None else b"\x01" + record_key)


class Batch:
    """Seals messages with one fresh key."""

    def __init__(self, recipients: list[X25519PublicKey]) -> None:
        self.key = os.urandom(32)
        wrapped = [key_id(it) + SUITE.encrypt(self.key, it, info=INFO) for it in recipients]
        self.start = START + bytes([len(wrapped)]) + b"".join(wrapped)
        self.count = 0

    def seal(self, record_key: bytes | None, message: bytes) -> bytes:
        number = self.count.to_bytes(4, "big")
        self.count += 1
        head = self.start + number
        return head + AESGCM(self.key).encrypt(bytes(8) + number, message, associated(head, record_key))


def open_message(secrets: list[X25519PrivateKey], record_key: bytes | None, envelope: bytes) -> bytes:
    if not envelope.startswith(START) or len(envelope) < 5:
        raise ValueError("the message is not sealed in format 1")
    end = 5 + envelope[4] * RECIPIENT_BYTES
    head, encrypted = envelope[: end + 4], envelope[end + 4 :]
    by_id = {key_id(secret.public_key()): secret for secret in secrets}
    for at in range(5, end, RECIPIENT_BYTES):
        if secret := by_id.get(head[at : at + 8]):
            key = SUITE.decrypt(head[at + 8 : at + RECIPIENT_BYTES], secret, info=INFO)
            return AESGCM(key).decrypt(bytes(8) + head[end:], encrypted, associated(head, record_key))
    raise ValueError("the message is sealed for other keys")


def main(action: str, path: str, key: str | None = None) -> bytes:
    with open(path, encoding="utf-8-sig") as file:
        text = file.read()
    record_key, given = None if key is None else os.fsencode(key), sys.stdin.buffer.read()
    if action == "seal":
        recipients = [X25519PublicKey.from_public_bytes(it) for it in read_keys(text, "hark-public-")]
        return Batch(recipients).seal(record_key, given)
    secrets = [X25519PrivateKey.from_private_bytes(it) for it in read_keys(text, "hark-secret-")]
    return open_message(secrets, record_key, given)


if __name__ == "__main__":
    if len(sys.argv) not in (3, 4) or sys.argv[1] not in ("seal", "open"):
        sys.exit(__doc__)
    sys.stdout.buffer.write(main(*sys.argv[1:]))
