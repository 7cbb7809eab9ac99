"""The manual's recipes, as they are printed."""

import subprocess
import sys
import textwrap

from tests.harktest import processes
from tests.harktest.http import request
from tests.harktest.node import Node
from tests.harktest.options import ROOT
from tests.harktest.waiting import Failure, eventually, expect

from .suite import KafkaWorld, scenario


def code_block(page: str, part: str) -> str:
    """Returns the first code block of a page in docs/ that contains `part`."""
    for block in (ROOT / "docs" / page).read_text().split("```")[1::2]:
        if part in block:
            return textwrap.dedent(block.partition("\n")[2]).strip()
    raise Failure(f"{page} has no code with {part}")


@scenario()
def exactly_once_loop(world: KafkaWorld) -> None:
    """The loop bills each order once, although its only node restarts."""
    node = Node(world.program, world.directory / "manual")
    code = code_block("transactions.md", "init_transactions").replace("localhost:9092", node.address)
    loop: subprocess.Popen[str] | None = None

    def expect_invoices(orders: list[str]) -> None:
        nonlocal loop
        if loop is None or loop.poll() is not None:
            loop = processes.start([sys.executable, "-c", code], world.directory / "billing.log")
        polled = node.get("/poll?topic=invoices&from=earliest&timeout_ms=500")
        expect([it["message"] for it in polled["records"]], [f"invoice for {it}" for it in orders], "invoices")

    def order(text: str) -> None:
        eventually(lambda: request(node.address, "/publish", {"topic": "orders", "message": text, "id": text}))

    node.start()
    order("before")
    eventually(lambda: expect_invoices(["before"]))
    node.stop()
    node.start()
    order("after")
    eventually(lambda: expect_invoices(["before", "after"]))
    if loop:
        processes.kill(loop)
    node.stop()
