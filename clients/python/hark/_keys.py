"""Lookups, and publishes that depend on them."""

import json
import uuid
from collections.abc import Sequence
from urllib.parse import quote

from ._messages import Headers, Key, Message, Receipt, json_field, to_json
from ._runtime import log
from ._transport import Request, Transport


async def last(transport: Transport, topic: str, key: Key, require_current: bool) -> Message | None:
    query = json_field("key", key) | {"require_current": "true" if require_current else None}
    answer = await transport.call(Request(f"/topics/{quote(topic, safe='')}/last", query=query))
    if unavailable := answer.get("unavailable"):
        log.warning("the newest message of %s may be outdated: %s", topic, unavailable[0]["reason"])

    record = answer["record"]
    return Message(topic, record) if record and record["message"] is not None else None


async def publish_if(
    transport: Transport, topic: str, values: Sequence[object], key: Key, version: str | None, headers: Headers, id: str | None
) -> Receipt:
    lines = [to_json(topic, value, key, headers) for value in values]
    # A node recognizes a retry by the id of the first message.
    for first in lines[:1]:
        first["id"] = uuid.uuid4().hex if id is None else id

    body = "".join(json.dumps(it, ensure_ascii=False) + "\n" for it in lines).encode()
    query = {"if_version": "absent" if version is None else version}
    path = f"/topics/{quote(topic, safe='')}/records"
    answer = await transport.call(Request(path, body, query, {"content-type": "application/x-ndjson"}))

    place = answer["partitions"][0]
    return Receipt(topic, place["partition"], place["last_offset"], duplicate="duplicates" in answer, version=answer["version"])
