"""Floods from clients that the cluster cannot vouch for: without a valid login, or at a node without a majority."""

import ipaddress
import time

from tests.harktest.node import Node
from tests.harktest.waiting import eventually, expect

from .connection import Connection, http_request
from .flood import FACTOR, Check, expect_refusal, flood, long_name
from .node import LimitedNode
from .suite import scenario


@scenario()
def failed_logins(node: LimitedNode) -> Check:
    """Each client has another address, and a token that does not exist."""
    count = FACTOR * 65_536
    node.post("/admin/acls", principal="anonymous", effect="allow", operation="all", resource="topic", name="light")
    node.post("/admin/acls", principal="anonymous", effect="allow", operation="describe", resource="cluster")
    node.post("/admin/users", name="root", password="a long password", admin=True)

    def step(connection: Connection, number: int) -> None:
        headers = f"x-forwarded-for: {ipaddress.IPv4Address('10.0.0.1') + number}", f"authorization: Bearer hark_{number}"
        expect_refusal(lambda: connection.http(http_request("GET", "/status", b"", *headers)), "not_authenticated")

    flood(node, count, step, connections=8)
    expect(node.metric("hark_logins_failed_total"), count, "failed logins")
    return lambda: expect_refusal(lambda: node.post("/publish", topic="other", message="x"), "not_authenticated")


@scenario(options=["--default-mode", "gossip"])
def provisional_topics(node: LimitedNode) -> Check:
    """The two other voters are down while first messages create gossip topics."""
    node.peers = [Node(node.program, node.data.with_name(name)) for name in "ab"]
    for peer in node.peers:
        peer.options = ["--peers", node.peer_address, "--kafka", "off", "--mqtt", "off"]
        peer.start()
    eventually(
        lambda: expect(sum(it["role"] in ("voter", "controller") for it in node.get("/admin/nodes")["nodes"]), 3, "voters")
    )

    for peer in node.peers:
        peer.kill()
    while node.is_ready():
        time.sleep(0.1)

    def publish(connection: Connection, number: int) -> None:
        connection.post("/publish", topic=long_name("new", number), message="x")

    accepted = flood(node, FACTOR * 1000, publish, refusal="at most 1000 topics without one", connections=8)
    expect(len(accepted), 1000, "provisional topics")

    for peer in node.peers:
        peer.start()
    names = [long_name("new", it) for it in accepted]
    return lambda: expect(
        [it["name"] for it in node.get("/admin/topics?contains=new-")["topics"] if it["records"]], names, "topics"
    )
