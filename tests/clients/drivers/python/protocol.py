"""The part of the driver protocol that the blocking driver and the one for asyncio share. See ../../README.md."""

import itertools
import json
import sys
import threading
from typing import Any

from hark import Gap, HarkError, Job, Message, Receipt, Reject

_output_lock = threading.Lock()


class Aborted(Exception):
    """Raised in the body of a transaction."""


def write(event: dict[str, object]) -> None:
    with _output_lock:
        sys.stdout.write(json.dumps(event) + "\n")
        sys.stdout.flush()


class Command(dict[str, Any]):
    def options(self, *names: str) -> dict[str, Any]:
        return _options(self, *names)

    def client_options(self) -> dict[str, Any]:
        options = _options(self["client"], "servers", "token", "user", "password", "timeout_ms", "retry_for_ms")
        options["on_disconnect"] = lambda _: self.report("disconnected")
        options["on_reconnect"] = lambda: self.report("reconnected")
        if tokens := self["client"].get("tokens"):
            options["token"] = itertools.chain(tokens, itertools.repeat(tokens[-1])).__next__
        return options

    @property
    def pause(self) -> float:
        return float(self.get("pause_ms", 0) / 1000)

    def messages(self) -> list[dict[str, Any]]:
        """Returns the arguments that publish each message."""
        return [
            {"value": bytes.fromhex(it["hex"]) if "hex" in it else it.get("text", it.get("json"))}
            | _options(it, "topic", "key", "headers", "id", "delay_ms")
            for it in self["messages"]
        ]

    def reply(self, request: Job) -> object:
        self.report_message(request)
        fail_if_planned(request)
        match request.json():
            case {"n": n}:
                return n + 1
            case {"size": size}:
                return "x" * size
            case {"unserializable": True}:
                return object()
        raise Reject("no number")

    def handle_batch(self, messages: list[Message]) -> None:
        self.report("batch", size=len(messages))
        for it in messages:
            fail_if_planned(it)

    def report(self, event: str, **fields: object) -> None:
        write({"id": self["id"], "event": event, **fields})

    def report_receipt(self, receipt: Receipt) -> None:
        self.report("receipt", **{name: getattr(receipt, name) for name in ("partition", "offset", "version", "duplicate")})

    def report_gap(self, gap: Gap) -> None:
        self.report("gap", partition=gap.partition, to=gap.end, reason=gap.reason, **{"from": gap.start})

    def report_message(self, message: Message) -> None:
        try:
            text = message.text
        except UnicodeDecodeError:
            text = None
        fields = {name: getattr(message, name, None) for name in ("topic", "partition", "offset", "key", "headers", "attempt")}
        self.report("message", text=text, hex=message.data.hex(), cursor=message.cursor, version=message.version, **fields)

    def report_error(self, error: Exception) -> None:
        code = error.code if isinstance(error, HarkError) else None
        self.report("error", code=code, kind=type(error).__name__, message=str(error))


def fail_if_planned(message: Message) -> None:
    if message.json().get("fail", 0) >= (message.attempt if isinstance(message, Job) else 1):
        raise RuntimeError("x" * 600 + " planned failure")


def _options(fields: dict[str, Any], *names: str) -> dict[str, Any]:
    """Returns the fields that are present as keyword arguments, with durations in seconds."""
    return {it.removesuffix("_ms"): fields[it] / 1000 if it.endswith("_ms") else fields[it] for it in names if it in fields}
