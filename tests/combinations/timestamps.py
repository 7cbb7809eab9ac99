"""Publishers that set their own timestamps, in any order."""

import time

from tests.harktest.waiting import NotYet, eventually

from . import checks
from .fixture import Fixture
from .model import DatedRecord
from .writers import send

# Far enough back that no node takes a timestamp for a clock reading.
FIRST_MILLISECOND = (int(time.time()) - 3600) * 1000


class Timestamps(Fixture):
    def publish_dated(self, number: str, key: str, second: str) -> None:
        """Publishes a value, and looks it up on that node alone, so that each node indexes the logs in another order."""
        self._until_known()
        model, node = self.model, self._node(number)
        message = model.add(None, key=f"dated{key}")
        timestamp = FIRST_MILLISECOND + 1000 * int(second)
        try:
            receipt = send("http", node, message, timestamp=timestamp)[0]
        except NotYet:
            message.may_repeat = True
            receipt = eventually(lambda: send("http", node, message, timestamp=timestamp))[0]
        model.note([receipt])

        self._note_link(node)
        model.add_dated(message, DatedRecord(model.generation, timestamp, receipt.offset, receipt.partition, message.value))
        eventually(lambda: checks.last_values(model, node))
        eventually(lambda: self.table.check(model, node))
