"""Checks what only the Python client has. Takes an empty gossip topic, a node's address with TLS, and its CA file."""

import asyncio
import base64
import json
import os
import random
import sys
import threading
import time
import urllib.request
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from datetime import date
from decimal import Decimal
from uuid import UUID

from hark import AsyncHark, AuthError, Hark, InvalidError, Job, Receipt, Reject, TimedOutError, UnavailableError
from hark._checksum import crc32c
from hark._formats import Cursor
from pydantic import BaseModel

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


def the_checksum_is_right_at_every_size() -> None:
    for size in 0, 3, 4, 836, 837, 1671, 1672, 5001, 70_000:
        data = random.Random(size).randbytes(size)
        state = 0xFFFFFFFF
        for byte in data:
            state ^= byte
            for _ in range(8):
                state = state >> 1 ^ (0x82F63B78 if state & 1 else 0)
        assert crc32c(data) == state ^ 0xFFFFFFFF, size


def common_types_are_serialized(hark: Hark) -> None:
    @dataclass
    class Line:
        price: Decimal

    class Order(BaseModel):
        day: date

    name = f"{topic}.values"
    id = UUID(int=1)
    hark.publish(name, [id, date(2026, 1, 31), Line(Decimal("0.10")), Order(day=date(2026, 2, 1))], key=id)
    newest = hark.last(name, key=str(id))
    assert newest and newest.json() == [str(id), "2026-01-31", {"price": "0.10"}, {"day": "2026-02-01"}], newest

    for key in 42, b"\xff":
        Hark(address, serializer=repr).publish(name, {1}, key=key)
        assert [it.text for it in hark.subscribe(name, key=key, start="earliest", until="end")] == ["{1}"]
        assert hark.last(name, key=key)


def one_reader_stops_alone(hark: Hark) -> None:
    name = f"{topic}.alone"
    hark.publish(name, "first")
    stop = threading.Event()
    started = threading.Semaphore(0)
    messages = hark.subscribe(name)

    with ThreadPoolExecutor() as pool:
        readers = [
            pool.submit(hark.consume, name, f"{name}.group", lambda _: started.release(), stop=stop),
            pool.submit(hark.work, name, f"{name}.queue", lambda _: started.release(), stop=stop),
        ]
        reading = pool.submit(list, messages)
        assert started.acquire(timeout=60) and started.acquire(timeout=60)
        stop.set()
        messages.close()
        assert [it.result() for it in readers] == [None, None] and reading.result() == []
    assert len(hark.subscribe(name, start="earliest").snapshot()) == 1


def a_handler_keeps_a_closed_client() -> None:
    def read() -> list[str]:
        return [next(hark.subscribe(name, start="earliest")).text]

    def handle(job: Job) -> None:
        hark.close()
        # The handler's own threads count too.
        with ThreadPoolExecutor() as pool:
            texts.extend(pool.submit(read).result())

    name = f"{topic}.closing"
    texts: list[str] = []
    hark = Hark(address)
    hark.publish(name, "job")
    unfinished = hark.subscribe(name, start="earliest", until="end")
    hark.work(name, name, handle)
    assert texts == ["job"], texts

    with raises(UnavailableError, "stopped"):
        list(unfinished)
    with raises(InvalidError, "client_closed"):
        hark.subscribe(name)
    with hark:
        hark.work(name, name, handle, until="end")
    assert texts == ["job"], "the job was not acknowledged"


def a_lost_lease_is_reported(hark: Hark) -> None:
    def handle(job: Job) -> None:
        stop.set()
        answer = json.dumps({"group": name, "leases": [job._lease]}).encode()
        urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://{address}/reject", answer).close()
        deadline = time.monotonic() + 60
        while not job.is_lease_lost and time.monotonic() < deadline:
            time.sleep(0.05)
        seen.append(job.is_lease_lost)

    name = f"{topic}.lost"
    stop = threading.Event()
    seen: list[bool] = []
    lost: list[Job] = []
    hark.publish(name, "job")
    hark.work(name, name, handle, lease=4, stop=stop, on_lease_lost=lost.append)
    assert (seen, len(lost)) == ([True], 1), (seen, lost)


def a_failed_producer_recovers() -> None:
    with Hark(address) as hark:
        producer = hark.producer(f"{topic}.recovered")
        hark._transport._login._header = "Bearer hark_wrong"
        producer.send("lost")
        with raises(AuthError, "not_authenticated"):
            producer.flush()

        hark._transport._login._header = None
        producer.send("stored")
    assert [it.text for it in Hark(address).subscribe(f"{topic}.recovered", start="earliest", until="end")] == ["stored"]


async def concurrent_publishes_get_their_own_outcomes() -> None:
    name = f"{topic}.shared"
    async with AsyncHark(address) as hark:
        await hark.create_topic(name, partitions=1, max_message_bytes=1000)
        publishes = [hark.publish(name, "x" * 2000 if n == 300 else n) for n in range(600)]
        outcomes = await asyncio.gather(*publishes, return_exceptions=True)
        stored = {it.offset: it.json() async for it in hark.subscribe(name, start="earliest", until="end")}

    assert isinstance(outcomes.pop(300), InvalidError)
    values = [stored[it.offset or 0] for it in outcomes if isinstance(it, Receipt)]
    assert values == [n for n in range(600) if n != 300] and len(stored) == 599, values


async def cancelled_tasks_lose_nothing() -> None:
    async def handle(job: Job) -> None:
        attempts.append(job.attempt)
        if job.attempt == 1 and (task := asyncio.current_task()):
            task.cancel()
            await asyncio.sleep(60)

    name = f"{topic}.tasks"
    attempts: list[int] = []
    async with AsyncHark(address) as hark:
        async with hark.producer(name) as producer:
            await producer.send("job")
            for sender in asyncio.all_tasks() - {asyncio.current_task()}:
                sender.cancel()
        await hark.work(name, name, handle, concurrency=2, lease=600, until="end")
    assert attempts == [1, 2], attempts


def an_empty_topic_does_not_hide_the_end(hark: Hark) -> None:
    busy = f"{topic}.busy"
    hark.create_topic(f"{busy}.empty")
    hark.publish(busy, "again")
    hark.consume(f"{busy}*", busy, lambda message: hark.publish(busy, message.text), until="end")


def closing_waits_for_a_running_job() -> None:
    def handle(job: Job) -> None:
        started.set()
        time.sleep(0.5)
        finished.append(job.text)

    name = f"{topic}.running"
    started = threading.Event()
    finished: list[str] = []
    with Hark(address) as hark:
        hark.publish(name, "job")
        threading.Thread(target=hark.work, args=[name, name, handle], daemon=True).start()
        assert started.wait(60)
    assert finished == ["job"]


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
    common_types_are_serialized(client)
    one_reader_stops_alone(client)
    a_lost_lease_is_reported(client)
    an_empty_topic_does_not_hide_the_end(client)
the_checksum_is_right_at_every_size()
a_handler_keeps_a_closed_client()
a_failed_producer_recovers()
closing_waits_for_a_running_job()
asyncio.run(cancelled_tasks_lose_nothing())
asyncio.run(concurrent_publishes_get_their_own_outcomes())
rare_cursors_are_decoded()
the_tail_of_a_cursor_is_opaque()
a_rejected_job_is_not_retried()
asyncio.run(an_abandoned_wait_loses_nothing())
asyncio.run(a_foreign_cancellation_is_a_failed_attempt())
