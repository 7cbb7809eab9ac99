"""A reader that begins with a snapshot, and keeps the last message that it has got of each key."""

from tests.harktest.node import Node
from tests.harktest.waiting import expect

from .doors import TOPIC, call
from .model import Model


class Table:
    def __init__(self) -> None:
        self._start = {"from": "last-per-key"}
        self._values: dict[str, str] = {}

    def check(self, model: Model, node: Node) -> None:
        """Reads to the end, and compares the keys that have their publishers' timestamps."""
        while model.dated:
            response = call(node, "/poll", {"topic": TOPIC, "timeout_ms": 0, "max": 5, **self._start})
            self._values |= {it["key"]: it["message"] for it in response["records"]}
            if self._start == (start := {"cursor": response["cursor"]}):
                break
            self._start = start

        for key, records in model.dated.items():
            # Added partitions can give a key two logs in leader mode, where readers get both as they come.
            if (value := model.newest_value(key)) and not (records[0].generation in model.led and len(records) > 1):
                expect(self._values.get(key), value, "the value after a snapshot")
