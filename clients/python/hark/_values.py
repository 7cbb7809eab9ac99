"""Turns the application's values, keys and headers into bytes and JSON fields."""

import base64
import dataclasses
import json
from collections.abc import Callable, Mapping, Sequence
from datetime import date, time
from decimal import Decimal
from enum import Enum
from typing import Any
from uuid import UUID

from ._tracing import with_trace_context
from ._transport import Json

Key = str | bytes | int | UUID | None
Headers = Mapping[str, str | bytes | None | Sequence[str | bytes | None]] | None
Serializer = Callable[[Any], str | bytes]


def _plain(value: Any) -> object:
    """Converts a value that JSON has no type for."""
    if isinstance(value, date | time):
        return value.isoformat()
    if isinstance(value, UUID | Decimal):
        return str(value)
    if isinstance(value, Enum):
        return value.value
    if dataclasses.is_dataclass(value) and not isinstance(value, type):
        return {it.name: getattr(value, it.name) for it in dataclasses.fields(value)}

    # The models of pydantic 2 and 1. Their own validation reads aliases.
    if hasattr(value, "model_dump"):
        return value.model_dump(mode="json", by_alias=True)
    if hasattr(value, "__fields__"):
        return json.loads(value.json(by_alias=True))
    raise TypeError(f"a {type(value).__name__} cannot be published as JSON; convert it, or give the client a `serializer`")


to_json_text: Serializer = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":"), default=_plain).encode


def serialize(value: object, serializer: Serializer) -> str | bytes | None:
    """Keeps text, bytes and None, and passes any other value to the serializer."""
    if value is None or isinstance(value, (str, bytes)):
        return value
    if isinstance(value, (bytearray, memoryview)):
        return bytes(value)
    return serializer(value)


def to_bytes(value: object, serializer: Serializer) -> bytes | None:
    data = serialize(value, serializer)
    return data.encode() if isinstance(data, str) else data


def key_text(key: object) -> str:
    """The serializer of keys. It is not the application's, so that all programs agree on a key."""
    return str(key) if isinstance(key, UUID) else str(to_json_text(key))


def header_pairs(headers: Headers) -> list[tuple[str, str | bytes | None]]:
    """Lists headers in any form that `Message.headers` has. Drops `hark-id`, or a forwarded copy would count as a retry."""
    pairs = []
    for name, values in (headers or {}).items():
        for value in values if isinstance(values, list | tuple) else [values]:
            if not (isinstance(name, str) and isinstance(value, str | bytes | None)):
                raise TypeError(f"the header {name!r} must have a str as its name, and a str or bytes as its value")
            if name != "hark-id":
                pairs.append((name, value))
    return pairs


def message_fields(topic: str, value: str | bytes | None, key: Key, headers: Headers) -> Json:
    """Returns the fields of a message for `/publish`, NDJSON and `/transactions`."""
    fields: Json = {"topic": topic}
    _set_field(fields, "message", value)
    if key is not None:
        _set_field(fields, "key", serialize(key, key_text))

    if headers := with_trace_context(headers):
        fields["headers"] = {}
        for name, data in header_pairs(headers):
            text = _text_of(data)
            fields["headers"].setdefault(name, []).append({"base64": _base64(text)} if isinstance(text, bytes) else text)
    return fields


def key_fields(name: str, key: Key) -> Json:
    """Returns a key or its prefix as the parameters of a read."""
    text = _text_of(serialize(key, key_text))
    if isinstance(text, bytes):
        return {name: _base64(text), "key_encoding": "base64"}
    return {} if text is None else {name: text}


def _set_field(fields: Json, name: str, data: str | bytes | None) -> None:
    text = _text_of(data)
    if isinstance(text, bytes):
        fields[name] = _base64(text)
        fields[f"{name}_encoding"] = "base64"
    else:
        fields[name] = text


def _text_of(data: str | bytes | None) -> str | bytes | None:
    """Decodes bytes if they are UTF-8."""
    try:
        return data.decode() if isinstance(data, bytes) else data
    except UnicodeDecodeError:
        return data


def _base64(data: bytes) -> str:
    return base64.b64encode(data).decode()
