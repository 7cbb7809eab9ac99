"""Lookups, and publishes that depend on them."""

from ._messages import Message, Receipt
from ._publishing import new_id
from ._runtime import log
from ._transport import NDJSON, Json, Request, Transport, encode_json, path_of
from ._values import Key, key_fields


async def last(transport: Transport, topic: str, key: Key, require_current: bool) -> Message | None:
    path = path_of("topics", topic, "last", require_current="true" if require_current else None, **key_fields("key", key))
    answer = await transport.call(Request(path))
    if unavailable := answer.get("unavailable"):
        log.warning("the newest message of %s may be outdated: %s", topic, unavailable[0]["reason"])

    record = answer["record"]
    return Message(topic, record) if record and record["message"] is not None else None


async def publish_if(transport: Transport, topic: str, messages: list[Json], version: str | None, id: str | None) -> Receipt:
    # A node recognizes a retry by the id of the first message.
    for first in messages[:1]:
        first["id"] = new_id() if id is None else id

    body = "".join(encode_json(it) + "\n" for it in messages).encode()
    path = path_of("topics", topic, "records", if_version="absent" if version is None else version)
    answer = await transport.call(Request(path, body, NDJSON))

    place = answer["partitions"][0]
    return Receipt(topic, place["partition"], place["last_offset"], duplicate="duplicates" in answer, version=answer["version"])
