"""An application's tests for pytest, each with an event loop of its own, but with one client."""

import asyncio
import os
import time

import pytest
from asgi import application, consumed
from fastapi.testclient import TestClient
from hark import AsyncHark

TOPIC = os.environ["TOPIC"]
hark = AsyncHark()
producer = hark.producer(TOPIC)


@pytest.mark.parametrize("text", ["a", "b"])
def test_each_lifespan_consumes(text: str) -> None:
    with TestClient(application) as client:
        client.get(f"/{text}")
        deadline = time.monotonic() + 60
        while text not in consumed:
            assert time.monotonic() < deadline
            time.sleep(0.02)


@pytest.mark.parametrize("text", ["c", "d"])
def test_the_end_of_a_loop_flushes(text: str) -> None:
    async def send() -> None:
        await hark.publish(TOPIC, f"{text}1")
        await producer.send(f"{text}2")

    asyncio.run(send())


def test_another_loop_continues_an_abandoned_send() -> None:
    loop = asyncio.new_event_loop()
    loop.run_until_complete(producer.send("e"))
    asyncio.run(producer.flush())

    for task in asyncio.all_tasks(loop):
        task.cancel()
    loop.run_until_complete(asyncio.sleep(0.1))
    loop.run_until_complete(loop.shutdown_asyncgens())
    loop.close()
