"""Many clients ask a crowded node for a full list, and read it slowly or not at all."""

import socket
import time
from contextlib import ExitStack, suppress

from tests.harktest.waiting import expect

from .connection import Connection, commit, http_request, list_groups_request, metadata_request, offsets
from .flood import Check, create_topics, expect_between, flood, group_count, long_name
from .node import LimitedNode
from .suite import add

TOPICS = 20
PARTITIONS = 1000
# Nearly as many as the budget admits.
GROUPS = 25_000
CLIENTS = 500
# Longer than the five seconds after which the node disconnects a slow reader.
STALL_S = 12


def stall(request: bytes, entry: bytes, entries: int, node: LimitedNode, topic: str = "narrow") -> Check:
    """Sends `request` on all connections. A complete response contains `entry` at least `entries` times.

    Each group has a commit in the first partition of `topic`.
    """
    create_topics(node, TOPICS, partitions=PARTITIONS)
    node.post("/admin/topics", name="narrow", partitions=1)
    positions = offsets([topic], 1, 0)
    flood(node, GROUPS, lambda connection, it: commit(connection, long_name("group", it), positions))

    with ExitStack() as stack:
        clients = [stack.enter_context(Connection(node.address, receive_buffer_bytes=4096)).socket for _ in range(CLIENTS)]
        for client in clients:
            client.sendall(request)
            client.setblocking(False)
        served = set()
        for _ in range(2 * STALL_S):
            time.sleep(0.5)
            # Every second client only peeks, and so never reads.
            served |= {number for number, client in enumerate(clients) if _receives(client, socket.MSG_PEEK * (number % 2))}
        node.check_alive()
        # The node builds large lists one at a time, so a busy machine serves few.
        expect_between(len(served), 2, CLIENTS, "clients whose response began")

    def check() -> None:
        expect(group_count(node), GROUPS, "groups")
        with node.connect() as connection:
            response = connection.http(request) if request.startswith(b"GET") else connection.kafka(request)
        expect(min(response.count(entry), entries), entries, "entries in the list of a fast reader")

    check()
    return check


def _receives(client: socket.socket, flags: int) -> bool:
    """Returns whether part of a response has arrived that is not an HTTP error."""
    with suppress(BlockingIOError, ConnectionError):
        data = client.recv(4096, flags)
        return bool(data) and not data.startswith((b"HTTP/1.1 4", b"HTTP/1.1 5"))
    return False


# The end of a partition in Metadata: one replica and one in-sync replica, both on node 0.
_REPLICAS = b"\0\0\0\1\0\0\0\0" * 2

add(stall, "topics", http_request("GET", "/admin/topics"), b'"isr"', TOPICS * PARTITIONS)
add(stall, "groups", http_request("GET", "/admin/groups"), b'"group-', GROUPS)
add(stall, "metrics", http_request("GET", "/metrics"), b"hark_group_lag{", 2000)
add(stall, "metrics-wide", http_request("GET", "/metrics"), b"hark_group_lag{", 2000, topic="t0")
add(stall, "kafka-topics", metadata_request(), _REPLICAS, TOPICS * PARTITIONS)
add(stall, "kafka-groups", list_groups_request(), b"group-", GROUPS)
