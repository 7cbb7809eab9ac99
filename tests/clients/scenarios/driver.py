"""The driver programs, and the commands that they run."""

import itertools
import json
import sys
import threading
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any

from tests.harktest import processes
from tests.harktest.options import OPTIONS, ROOT
from tests.harktest.processes import Command
from tests.harktest.waiting import Failure, brief, expect

DRIVERS = ("python", "asyncio", "node", "chromium")
# Runs a Python program with the client's sources.
PYTHON = ["env", f"PYTHONPATH={ROOT / 'clients/python'}", sys.executable]


class Operation:
    """A command that a driver runs, and its events so far."""

    def __init__(self, driver: Driver, number: int, label: str) -> None:
        self._driver = driver
        self._number = number
        self._label = label
        self._events: list[Any] = []
        self._changed = threading.Condition()

    def add(self, event: Any) -> None:
        with self._changed:
            self._events.append(event)
            self._changed.notify_all()

    def events(self, kind: str) -> list[Any]:
        return [it for it in self._events if it["event"] == kind]

    def texts(self) -> list[str]:
        return [it["text"] for it in self.events("message")]

    def until(self, what: str, condition: Callable[[], object]) -> None:
        with self._changed:
            self._changed.wait_for(lambda: condition() or self._has_ended(), OPTIONS.deadline)
            if not condition():
                raise Failure(f"{self._label} lacks {what}; its last events are {brief(self._events[-3:])}")

    def wait(self, kind: str, count: int = 1) -> list[Any]:
        self.until(f"{count} of {kind}", lambda: len(self.events(kind)) >= count)
        return self.events(kind)

    def done(self) -> Operation:
        self.wait("done")
        return self

    def fails(self, kind: str | None, code: str) -> None:
        [error] = self.wait("error")
        expect((kind and error["kind"], error["code"]), (kind, code), f"the error {error['message']!r}")

    def request_stop(self) -> None:
        if not self._has_ended():
            self._driver.write({"id": 0, "op": "stop", "target": self._number})

    def stop(self) -> Operation:
        self.request_stop()
        return self.done()

    def _has_ended(self) -> bool:
        return bool(self._events) and self._events[-1]["event"] in ("done", "error")


class Driver:
    def __init__(self, name: str, directory: Path, page_port: str) -> None:
        programs = ROOT / "tests/clients/drivers"
        commands: dict[str, Command] = {
            "python": [*PYTHON, programs / "python/blocking.py"],
            "asyncio": [*PYTHON, programs / "python/asynchronous.py"],
            "node": ["node", programs / "js/node.js"],
            "chromium": ["node", programs / "js/chromium.js", page_port],
        }
        self._process = processes.start(commands[name], directory / f"{name}.log", piped=True)
        self._operations: dict[int, Operation] = {}
        self._numbers = itertools.count(1)
        self._input_lock = threading.Lock()
        self._lines = iter(self._process.stdout or [])
        expect(json.loads(next(self._lines, "null")), {"event": "started"}, f"the first event of {name}")
        threading.Thread(target=self._read_events, daemon=True).start()

    def start(self, op: str, fields: dict[str, Any]) -> Operation:
        number = next(self._numbers)
        operation = self._operations[number] = Operation(self, number, op)
        if self._process.poll() is not None:
            raise Failure("the driver has exited")
        self.write({"id": number, "op": op, **fields})
        return operation

    def write(self, command: dict[str, Any]) -> None:
        assert self._process.stdin
        # If the driver has exited, its operations report that.
        with self._input_lock, suppress(BrokenPipeError, ValueError):
            self._process.stdin.write(json.dumps(command) + "\n")
            self._process.stdin.flush()

    def _read_events(self) -> None:
        for event in map(json.loads, self._lines):
            self._operations[event["id"]].add(event)
        for operation in list(self._operations.values()):
            operation.add({"event": "error", "kind": "", "code": "", "message": "the driver has exited"})
