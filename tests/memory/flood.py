"""Repeats a request on many connections, and checks the refusals."""

import re
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from tests.harktest.waiting import Failure, NotYet

from .connection import Connection, Refused, http_request
from .node import QUICK_S, LimitedNode

# A scenario floods the node, and returns the check that the restarted node has what it accepted.
Check = Callable[[], None]
Flood = Callable[[LimitedNode], Check]

# A flood offers this many times the bound.
FACTOR = 10
NDJSON = "content-type: application/x-ndjson"
POLICY_VIOLATION = "Kafka error 44$"


def flood(
    node: LimitedNode, count: int, step: Callable[[Connection, int], object], *, refusal: str | None = None, connections: int = 32
) -> list[int]:
    """Calls `step` with each number below `count`, and returns the numbers that the node accepted.

    With the pattern `refusal`, the node must accept some and refuse some, quickly and with that text. Otherwise it must accept all.
    A connection gets the numbers that are equal modulo `connections`.
    """
    accepted: list[int] = []
    ended = threading.Event()

    def run(first: int) -> None:
        try:
            with node.connect() as connection:
                for number in range(first, count, connections):
                    if not ended.is_set() and _is_accepted(step, connection, number, refusal):
                        accepted.append(number)
        except (OSError, Failure) as error:
            ended.set()
            raise Failure(f"with {len(accepted)} of {count} accepted: {error}") from error

    with ThreadPoolExecutor(connections) as pool:
        try:
            list(pool.map(run, range(connections)))
        finally:
            ended.set()
    if refusal:
        expect_between(len(accepted), 1, count - 1, "accepted requests")
    return sorted(accepted)


def expect_refusal(request: Callable[[], object], pattern: str) -> None:
    try:
        request()
    except Refused as error:
        if not re.search(pattern, str(error)):
            raise Failure(f"expected a refusal with {pattern!r}, got {error}") from None
    else:
        raise Failure(f"expected a refusal with {pattern!r}, but the request was accepted")


def expect_between(actual: float, least: float, most: float, what: str) -> None:
    if not least <= actual <= most:
        raise NotYet(f"{what}: expected {least} to {most}, got {actual}")


def long_name(prefix: str, number: int) -> str:
    """Returns a name of the maximum length, which costs the most memory."""
    return f"{prefix}-{number:07}-".ljust(249, "x")


def create_topics(node: LimitedNode, count: int, **settings: object) -> list[str]:
    names = [f"t{it}" for it in range(count)]
    flood(node, count, lambda connection, it: connection.post("/admin/topics", name=names[it], **settings), connections=8)
    return names


def publish_keys(node: LimitedNode, topic: str, count: int) -> None:
    """Publishes messages with distinct keys."""
    lines = b"".join(b'{"key":"%d","message":"x"}\n' % it for it in range(count))
    node.http(http_request("POST", f"/topics/{topic}/records", lines, NDJSON))


def group_count(node: LimitedNode) -> int:
    return int(node.get("/admin/groups?max=1")["total"])


def _is_accepted(step: Callable[[Connection, int], object], connection: Connection, number: int, refusal: str | None) -> bool:
    started = time.monotonic()
    try:
        step(connection, number)
    except Refused as error:
        if not refusal or not re.search(refusal, str(error)):
            raise
        expect_between(round(time.monotonic() - started, 1), 0, QUICK_S, f"seconds until the refusal {error}")
        return False
    return True
