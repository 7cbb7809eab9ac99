"""Runs the function that the argument names, and prints its processor time for each message, in microseconds."""

import asyncio
import inspect
import os
import sys
import time
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import contextmanager
from itertools import cycle, islice

import confluent_kafka
import nats
from hark import AsyncHark, Hark
from nats.js import JetStreamContext

VALUE = b"x" * 100
TOPIC = f"load{os.getpid()}"
KEYS = [f"key-{n}" for n in range(1000)]
SINGLES = 1000
CONCURRENT = 10_000
BULK = 200_000


@contextmanager
def measured(count: int) -> Iterator[None]:
    """Counts the time of all threads."""
    began = time.process_time()
    yield
    print((time.process_time() - began) / count * 1e6)


async def publish_from_tasks(publish: Callable[[str, bytes], Awaitable[object]], tasks: int, count: int) -> None:
    async def publish_share(share: int) -> None:
        for _ in range(share):
            await publish(TOPIC, VALUE)

    await asyncio.gather(*(publish_share(2) for _ in range(tasks)))
    with measured(count):
        await asyncio.gather(*(publish_share(count // tasks) for _ in range(tasks)))


async def jetstream() -> JetStreamContext:
    context = (await nats.connect(os.environ["NATS_SERVER"])).jetstream(timeout=60)
    await context.add_stream(name=TOPIC, subjects=[TOPIC])
    return context


async def hark_publish() -> None:
    await publish_from_tasks(AsyncHark().publish, 1, SINGLES)


async def peer_publish() -> None:
    await publish_from_tasks((await jetstream()).publish, 1, SINGLES)


async def hark_publish_50() -> None:
    await publish_from_tasks(AsyncHark().publish, 50, CONCURRENT)


async def peer_publish_50() -> None:
    await publish_from_tasks((await jetstream()).publish, 50, CONCURRENT)


def fill(count: int) -> None:
    with Hark().producer(TOPIC) as producer:
        for _ in range(count):
            producer.send(VALUE)


async def hark_work() -> None:
    fill(SINGLES)
    sizes: list[int] = []
    with measured(SINGLES):
        await AsyncHark().work(TOPIC, TOPIC, lambda job: sizes.append(len(job.data)), until="end")
    assert len(sizes) == SINGLES


async def peer_work() -> None:
    context = await jetstream()
    for _ in range(SINGLES):
        await context.publish(TOPIC, VALUE)

    sizes = []
    with measured(SINGLES):
        subscription = await context.pull_subscribe(TOPIC, TOPIC)
        while len(sizes) < SINGLES:
            for job in await subscription.fetch(1, timeout=60):
                sizes.append(len(job.data))
                await job.ack()


def hark_produce(keys: Sequence[str | None] = (None,)) -> None:
    hark = Hark()
    hark.create_topic(TOPIC, partitions=min(4, len(keys)))
    with measured(BULK), hark.producer(TOPIC) as producer:
        for key in islice(cycle(keys), BULK):
            producer.send(VALUE, key=key)


def peer_produce(keys: Sequence[str | None] = (None,)) -> None:
    Hark().create_topic(TOPIC, partitions=min(4, len(keys)))
    settings = {"enable.idempotence": True, "queue.buffering.max.messages": BULK}
    producer = confluent_kafka.Producer({"bootstrap.servers": os.environ["KAFKA_SERVER"], **settings})
    with measured(BULK):
        for key in islice(cycle(keys), BULK):
            producer.produce(TOPIC, VALUE, key)
        assert producer.flush(120) == 0


def hark_produce_keyed() -> None:
    hark_produce(KEYS)


def peer_produce_keyed() -> None:
    peer_produce(KEYS)


def hark_consume() -> None:
    fill(BULK)
    sizes: list[int] = []
    with measured(BULK):
        Hark().consume(TOPIC, TOPIC, lambda message: sizes.append(len(message.data)), until="end")
    assert len(sizes) == BULK


def peer_consume() -> None:
    fill(BULK)
    settings = {"group.id": TOPIC, "auto.offset.reset": "earliest"}
    consumer = confluent_kafka.Consumer({"bootstrap.servers": os.environ["KAFKA_SERVER"], **settings})

    sizes: list[int] = []
    with measured(BULK):
        consumer.subscribe([TOPIC])
        while len(sizes) < BULK:
            if (message := consumer.poll(1)) is not None:
                sizes.append(len(message.value() or b""))
        consumer.close()


outcome = globals()[sys.argv[1]]()
if inspect.iscoroutine(outcome):
    asyncio.run(outcome)
