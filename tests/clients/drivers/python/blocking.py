"""The driver of the blocking client. See ../../README.md."""

import json
import sys
import threading
import time
from functools import partial

from hark import Hark, InvalidError, Job, Message
from protocol import Aborted, Command, fail_if_planned, write

clients: dict[int, Hark] = {}


def main() -> None:
    write({"event": "started"})
    for line in sys.stdin:
        command = Command(json.loads(line))
        if command["op"] != "stop":
            clients[command["id"]] = Hark(**command.client_options())
            threading.Thread(target=run, args=[command], daemon=True).start()
        elif hark := clients.get(command["target"]):
            hark.stop()


def run(command: Command) -> None:
    try:
        with clients[command["id"]] as hark:
            perform(hark, command)
        command.report("done")
    except Exception as error:  # noqa: BLE001 - the scenario judges it
        command.report_error(error)
    del clients[command["id"]]


def perform(hark: Hark, command: Command) -> None:
    topic, handler = command.get("topic", ""), partial(handle, hark, command)
    match command["op"]:
        case "publish":
            for it in command.messages():
                command.report_receipt(hark.publish(topic, **it))
                time.sleep(command.pause)
        case "publish_if":
            values = [it["value"] for it in command.messages()]
            command.report_receipt(hark.publish_if(topic, *values, key=command["key"], version=command.get("version")))
        case "produce":
            refusals = []
            with hark.producer(topic) as producer:
                for it in command.messages():
                    try:
                        producer.send(**it)
                    except InvalidError as error:
                        refusals.append(error)
                    if command.pause:
                        time.sleep(command.pause)
            if refusals:
                raise refusals[0]
        case "create_topic":
            command.report("created", is_new=hark.create_topic(topic, **command["config"]))
        case "subscribe":
            options = command.options("start", "until", "key", "key_prefix", "cursor", "timeout_ms")
            subscription = hark.subscribe(topic, on_gap=command.report_gap, **options)
            if command.get("snapshot"):
                for message in subscription.snapshot():
                    command.report_message(message)
            command.report("ready")
            for message in subscription:
                command.report_message(message)
        case "consume" if "batch_size" in command:
            hark.consume_batches(topic, command["group"], command.handle_batch, max_size=command["batch_size"])
        case "consume":
            hark.consume(topic, command["group"], handler, **command.options("session_timeout_ms", "until"))
        case "work":
            hark.work(topic, command["queue"], handler, **command.options("concurrency", "lease_ms", "until"))
        case "request":
            command.report_message(hark.request(topic, command["value"], **command.options("timeout_ms")))
        case "respond":
            hark.respond(topic, command.reply)
        case "last":
            if newest := hark.last(topic, **command.options("key", "require_current")):
                command.report_message(newest)
        case "transaction":
            with hark.transaction() as transaction:
                for it in command.messages():
                    transaction.publish(**it)
                if command.get("abort"):
                    raise Aborted


def handle(hark: Hark, command: Command, message: Message) -> None:
    command.report_message(message)
    time.sleep(message.json().get("sleep_ms", 0) / 1000)
    fail_if_planned(message)
    if "output" in command:
        with hark.transaction() as transaction:
            transaction.publish(command["output"], message.text)
            transaction.ack(message) if isinstance(message, Job) else transaction.commit(message)
    command.report("handled", partition=message.partition, offset=message.offset)


main()
