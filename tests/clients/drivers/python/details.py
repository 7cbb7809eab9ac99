"""Checks what only the Python client has. Takes an empty gossip topic, a node's address with TLS, and its CA file."""

import asyncio
import base64
import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager

from hark import AsyncHark, AuthError, Hark, InvalidError, Job, Reject, TimedOutError
from hark._formats import Cursor

topic, address, ca = sys.argv[1:]


@contextmanager
def raises(kind: type[Exception], text: str) -> Iterator[None]:
    try:
        yield
    except kind as error:
        assert text in str(error), error
    else:
        raise AssertionError(f"no {kind.__name__}")


def bytes_and_tombstones_survive(hark: Hark) -> None:
    messages = hark.subscribe(topic)
    for id in None, "id":
        hark.publish(topic, None, key=b"\xff", headers={"a": b"\xfe"}, id=id)
        message = next(messages)
        assert (message.key, message.headers["a"], message.is_tombstone, message.json()) == (b"\xff", b"\xfe", True, None)


def a_copy_with_all_headers_is_a_new_message(hark: Hark) -> None:
    messages = hark.subscribe(topic, timeout=60)
    headers = {"none": None, "twice": ["a", "b"]}
    hark.publish(topic, "original", headers=headers, id="original")
    received = next(messages).headers
    assert received == headers | {"hark-id": "original"}, received
    hark.publish(topic, "copy", headers=received)
    copied = dict(next(messages).headers)
    assert copied.pop("hark-id") != "original"
    assert copied == headers, copied


def rare_cursors_are_decoded() -> None:
    """Nodes write runs only for thousands of partitions, and sparse positions only for some members of a group."""
    runs = bytes([2, *[7] * 16, 2, 0, 2, 2, 0, 10, 0, 0, 1, 0, 0])
    sparse = bytes([48, 1, 1, 1, 3, 9, 1, *[7] * 8, 5, 1, 4, 3, 0xAC, 2])
    for data, positions in (runs, {0: 5, 1: 5, 2: 4, 5: 4}), (sparse, {1: 4, 3: 300}):
        cursor = Cursor.parse(base64.urlsafe_b64encode(data + bytes(4)).decode().rstrip("="))
        assert cursor and list(cursor.topics.values()) == [positions] and Cursor.parse(str(cursor)) == cursor, cursor


def the_tail_of_a_cursor_is_opaque() -> None:
    for tail in bytes([2]), bytes([1, *[7] * 16, 1, 0, 0, 18]), bytes([9, 255]):
        data = bytes([3, *[7] * 16, 1, 0, 1, 10, 0, 0]) + tail + bytes(4)
        cursor = Cursor.parse(base64.urlsafe_b64encode(data).decode().rstrip("="))
        assert cursor and cursor.topics == {b"": {0: 5, 1: 5}}, cursor
        cursor.topics[b""][1] = 3
        moved = Cursor.parse(str(cursor))
        assert moved and (moved.head, moved.topics, moved.tail) == (data[:17], {b"": {0: 5, 1: 3}}, tail), moved


def a_fork_is_another_producer(hark: Hark) -> None:
    messages = hark.subscribe(topic, timeout=60)
    if child := os.fork():
        os.waitpid(child, 0)
    hark.publish(topic, "parent" if child else "child")
    if not child:
        os._exit(0)
    assert [next(messages).text for _ in range(2)] == ["child", "parent"]


def mistakes_are_named(hark: Hark) -> None:
    with raises(AuthError, "untrusted_certificate"):
        Hark(f"https://{address}").last(topic)
    for servers in "", "localhost:port", "ftp://localhost", "http://a:b@localhost":
        with raises(InvalidError, "invalid_server"):
            Hark(servers)
    with raises(TypeError, "AsyncHark"):
        hark.work(topic, topic, asyncio.sleep)  # type: ignore[arg-type]
    with raises(InvalidError, "producer_closed"):
        with hark.producer(topic) as producer:
            pass
        producer.send("late")


def a_rejected_job_is_not_retried() -> None:
    def reject(job: Job) -> None:
        hark.stop()
        offsets.append(job.offset)
        raise Reject("planned")

    offsets: list[int] = []
    for _ in range(2):
        hark = Hark(address)
        hark.work(topic, topic, reject)
    # Both have one key, so the second had to wait for the end of the first.
    assert offsets == [0, 1], offsets


async def an_abandoned_wait_loses_nothing() -> None:
    async def token() -> str:
        return "hark_wrong"

    async with AsyncHark(address, token=token) as hark:
        with raises(AuthError, "not_authenticated"):
            await hark.last(topic)
    async with AsyncHark(address, ca=ca) as hark, hark.subscribe(topic, timeout=2) as messages:
        with raises(asyncio.TimeoutError, ""):
            await asyncio.wait_for(anext(messages), 0.1)
        with raises(TimedOutError, topic):
            await anext(messages)
        await hark.publish(topic, "kept")
        assert (await anext(messages)).text == "kept"


async def a_foreign_cancellation_is_a_failed_attempt() -> None:
    async def handle(job: Job) -> None:
        hark.stop()
        other = asyncio.create_task(asyncio.sleep(60))
        other.cancel()
        await other

    async with AsyncHark(address) as hark:
        await hark.work(topic, f"{topic}.cancelled", handle)


with Hark(address, ca=ca) as client:
    bytes_and_tombstones_survive(client)
    a_copy_with_all_headers_is_a_new_message(client)
    a_fork_is_another_producer(client)
    mistakes_are_named(client)
rare_cursors_are_decoded()
the_tail_of_a_cursor_is_opaque()
a_rejected_job_is_not_retried()
asyncio.run(an_abandoned_wait_loses_nothing())
asyncio.run(a_foreign_cancellation_is_a_failed_attempt())
