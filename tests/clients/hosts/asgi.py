"""A FastAPI application with a client at module level, which produces each path and consumes it again."""

import asyncio
import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from fastapi import FastAPI
from hark import AsyncHark

TOPIC = os.environ["TOPIC"]
hark = AsyncHark()
producer = hark.producer(TOPIC)
consumed: list[str] = []


@asynccontextmanager
async def lifespan(_: FastAPI) -> AsyncIterator[None]:
    async with hark:
        consumer = asyncio.create_task(hark.consume(TOPIC, TOPIC, lambda message: consumed.append(message.text)))
        yield
    await consumer


application = FastAPI(lifespan=lifespan)


@application.get("/{text}")
async def send(text: str) -> str:
    await producer.send(text)
    return "sent"
