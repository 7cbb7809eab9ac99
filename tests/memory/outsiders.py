"""Floods from clients that the cluster cannot vouch for: without a valid login, or at a node without a majority."""

import ipaddress
import time

import processes
from connection import Connection, http_request
from flood import FACTOR, Case, Check, expect_refusal, flood, long_name
from node import Node
from waiting import eventually, expect


def failed_logins(node: Node) -> Check:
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


def provisional_topics(node: Node) -> Check:
    """The two other voters are down while first messages create gossip topics."""
    directory, program = node.log.parent, str(node.program)
    commands = [
        [program, "serve", "--data", str(directory / name), "--peers", node.peer_address, "--kafka", "off", "--mqtt", "off"]
        + ["--http", processes.free_address(), "--peer-address", processes.free_address()]
        for name in "ab"
    ]
    node.companions = [processes.start(it, directory / "others") for it in commands]
    eventually(
        lambda: expect(sum(it["role"] in ("voter", "controller") for it in node.get("/admin/nodes")["nodes"]), 3, "voters")
    )
    for other in node.companions:
        processes.kill(other)
    while node.is_ready():
        time.sleep(0.1)

    def publish(connection: Connection, number: int) -> None:
        connection.post("/publish", topic=long_name("new", number), message="x")

    accepted = flood(node, FACTOR * 1000, publish, refusal="at most 1000 topics without one", connections=8)
    expect(len(accepted), 1000, "provisional topics")
    node.companions = [processes.start(it, directory / "others") for it in commands]
    names = [long_name("new", it) for it in accepted]
    return lambda: expect(
        [it["name"] for it in node.get("/admin/topics?contains=new-")["topics"] if it["records"]], names, "topics"
    )


CASES: dict[str, Case] = {"failed-logins": failed_logins, "provisional-topics": provisional_topics}
# Further options of the node.
OPTIONS = {"provisional-topics": ["--default-mode", "gossip"]}
