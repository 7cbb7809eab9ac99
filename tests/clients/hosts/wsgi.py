"""A web application that makes its client and producer at import, and never flushes. Each path is a message."""

import os
from collections.abc import Callable

from hark import Hark

producer = Hark().producer(os.environ["TOPIC"])
producer.send("imported")


def application(environment: dict[str, str], respond: Callable[[str, list[tuple[str, str]]], object]) -> list[bytes]:
    producer.send(environment["PATH_INFO"][1:])
    respond("200 OK", [])
    return [b"sent"]
