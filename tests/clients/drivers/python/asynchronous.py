"""The driver of the client for asyncio. See ../../README.md."""

import asyncio
import json
import os
import sys
from contextlib import suppress
from functools import partial

from hark import AsyncHark, InvalidError, Job, Message
from protocol import Aborted, Command, fail_if_planned, write

tasks: dict[int, asyncio.Task[None]] = {}


async def main() -> None:
    write({"event": "started"})
    while line := await asyncio.to_thread(sys.stdin.readline):
        command = Command(json.loads(line))
        if command["op"] == "stop":
            tasks[command["target"]].cancel()
        else:
            tasks[command["id"]] = asyncio.create_task(run(command))
    # The remaining commands would try to reach nodes that are gone.
    os._exit(0)


async def run(command: Command) -> None:
    try:
        async with AsyncHark(**command.client_options()) as hark:
            with suppress(asyncio.CancelledError):
                await perform(hark, command)
        command.report("done")
    except Exception as error:  # noqa: BLE001 - the scenario judges it
        command.report_error(error)


async def perform(hark: AsyncHark, command: Command) -> None:
    topic, handler = command.get("topic", ""), partial(handle, hark, command)
    match command["op"]:
        case "publish":
            for it in command.messages():
                command.report_receipt(await hark.publish(topic, **it))
                await asyncio.sleep(command.pause)
        case "publish_if":
            values = [it["value"] for it in command.messages()]
            command.report_receipt(await hark.publish_if(topic, *values, key=command["key"], version=command.get("version")))
        case "produce":
            refusals = []
            async with hark.producer(topic) as producer:
                for it in command.messages():
                    try:
                        await producer.send(**it)
                    except InvalidError as error:
                        refusals.append(error)
                    if command.pause:
                        await asyncio.sleep(command.pause)
            if refusals:
                raise refusals[0]
        case "create_topic":
            command.report("created", is_new=await hark.create_topic(topic, **command["config"]))
        case "subscribe":
            options = command.options("start", "until", "key", "key_prefix", "cursor", "timeout_ms")
            subscription = await hark.subscribe(topic, on_gap=command.report_gap, **options)
            if command.get("snapshot"):
                for message in await subscription.snapshot():
                    command.report_message(message)
            command.report("ready")
            async for message in subscription:
                command.report_message(message)
        case "consume" if "batch_size" in command:
            await hark.consume_batches(topic, command["group"], command.handle_batch, max_size=command["batch_size"])
        case "consume":
            await hark.consume(topic, command["group"], handler, **command.options("session_timeout_ms", "until"))
        case "work":
            await hark.work(topic, command["queue"], handler, **command.options("concurrency", "lease_ms", "until"))
        case "request":
            command.report_message(await hark.request(topic, command["value"], **command.options("timeout_ms")))
        case "respond":
            await hark.respond(topic, command.reply)
        case "last":
            if newest := await hark.last(topic, **command.options("key", "require_current")):
                command.report_message(newest)
        case "transaction":
            async with hark.transaction() as transaction:
                for it in command.messages():
                    transaction.publish(**it)
                if command.get("abort"):
                    raise Aborted


async def handle(hark: AsyncHark, command: Command, message: Message) -> None:
    command.report_message(message)
    await asyncio.sleep(message.json().get("sleep_ms", 0) / 1000)
    fail_if_planned(message)
    if "output" in command:
        async with hark.transaction() as transaction:
            transaction.publish(command["output"], message.text)
            transaction.ack(message) if isinstance(message, Job) else transaction.commit(message)
    command.report("handled", partition=message.partition, offset=message.offset)


asyncio.run(main())
