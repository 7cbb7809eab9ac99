"""Disks that are replaced, or fill up."""

import os
import time
import uuid
from functools import partial

from tests.harktest.faults.small_disks import SmallDisks
from tests.harktest.http import request
from tests.harktest.node import Node
from tests.harktest.options import OPTIONS
from tests.harktest.waiting import Failure, NotYet, eventually, expect

from . import checks
from .doors import call
from .fixture import Fixture
from .writers import send

# A gossip topic that takes a new disk longer to copy than all the others.
BALLAST = "ballast"
BALLAST_MEGABYTES = 100


class Disks(Fixture):
    def replace_disk(self, number: str) -> None:
        """Gives a node an empty disk. Once the node says that it is in sync, it must have everything without the others."""
        self._gather()
        self.end_transaction("commit")
        node = self._node(number)
        other = self._node(str((int(number) + 1) % 3))
        self._add_ballast(other)
        for it in self.cluster.nodes:
            eventually(partial(checks.stored, self.model, self.cluster, it))
            eventually(partial(checks.retained, self.model, it))
        self.cluster.wait_until_healthy()

        node.kill()
        self._erase(node)
        self.cluster.change("node", "replace", f"0d{number}", "--yes")
        node.start()
        _until_in_sync(node)
        self.isolate(number)
        self.model.may_have_jumped |= self.model.was_gossip
        try:
            last = call(node, f"/topics/{BALLAST}/last")["record"]
            expect(last and last["message"][:3], "end", "the last message of another topic")
            if not self.model.was_leader:
                checks.stored(self.model, self.cluster, node)
        except NotYet as error:
            raise Failure(f"a node that is in sync lacks messages: {error}") from None

        self.heal()
        eventually(lambda: BALLAST not in other.topics() or self.cluster.hark("topic", "delete", BALLAST, "--yes"))

    def fill_disk(self, number: str) -> None:
        """Publishes through a node whose disk is full, and through another. The first must catch up once it has space."""
        if not self.small_disks:
            return
        self.heal()
        node = self._node(number)
        eventually(partial(_fill, self.small_disks, node))
        self._note_fault()

        message = self.model.add(None, key=f"own-{uuid.uuid4()}")
        try:
            self.model.note([send("http", node, message)[0]])
        except NotYet as error:
            if "disk_full" in str(error):
                self.model.end_transaction([message], commits=False)
            else:
                message.may_be_gone = True
        self.publish("http", str((int(number) + 1) % 3), "3")

        self.small_disks.resize(node)
        eventually(lambda: expect(node.get("/status")["health"], "ok", "the health of a node with space"))
        self.cluster.wait_until_healthy()
        self._note_fault()
        eventually(lambda: checks.stored(self.model, self.cluster, node))

    def _add_ballast(self, node: Node) -> None:
        self.cluster.create_topic(BALLAST, mode="gossip")
        megabyte = (b'{"message":"%s"}\n' % (b"x" * 100_000)) * 10
        for lines in [megabyte] * BALLAST_MEGABYTES + [b'{"message":"end"}\n']:
            target = f"/topics/{BALLAST}/records?acks=all"
            eventually(partial(request, node.address, target, lines, media_type="application/x-ndjson"))


def _fill(disks: SmallDisks, node: Node) -> None:
    """Measures anew in each attempt, because the node may still be deleting a topic."""
    disk = os.statvfs(node.data)
    used = (disk.f_blocks - disk.f_bfree) * disk.f_frsize
    # The node's headroom is an eighth of the disk.
    disks.resize(node, used + used // 16)
    expect(node.get("/status")["health"], "disk_full", "the health of a full node")


def _until_in_sync(node: Node) -> None:
    """Asks without a pause that would give the node time to catch up."""
    deadline = time.monotonic() + OPTIONS.deadline
    while True:
        try:
            node.get("/readyz?in_sync=true")
            return
        except NotYet as error:
            if time.monotonic() > deadline:
                raise Failure(f"a node with a new disk does not get in sync: {error}") from None
        time.sleep(0.01)
