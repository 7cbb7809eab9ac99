"""Floods of the state of groups and queues. The bounds are those of docs/decisions/2026-12-29-memory.md."""

import time
from typing import Any

from tests.harktest.waiting import expect, until

from .connection import Connection, commit, delete_group, join, offsets
from .flood import (
    FACTOR,
    POLICY_VIOLATION,
    Check,
    create_topics,
    expect_between,
    expect_refusal,
    flood,
    group_count,
    long_name,
    publish_keys,
)
from .node import MIB, LimitedNode
from .suite import scenario

GROUP_BUDGET_BYTES = 64 * MIB
GROUP_MEMORY = 'hark_memory_bytes{for="groups"}'


@scenario()
def consumer_activity(node: LimitedNode) -> Check:
    """Consumers with new names poll once and leave."""
    publish_keys(node, "t", 1)
    node.post("/poll", topic="t", group="witness", consumer="c", auto_commit=True, session_timeout_ms=1_800_000)

    def is_remembered() -> bool:
        return "last_heard" in node.get("/admin/groups/witness")["members"][0]

    def visit(connection: Connection, number: int) -> None:
        member = {"group": long_name("group", number % 64), "consumer": long_name("consumer", number)}
        connection.post("/poll", topic="t", timeout_ms=0, **member)
        connection.post("/unsubscribe", **member)

    expect(is_remembered(), True, "the oldest consumer's activity is known before the flood")
    flood(node, FACTOR * 10_922, visit, connections=64)
    expect(is_remembered(), False, "the oldest consumer's activity is known after the flood")
    return lambda: expect(node.get("/admin/groups/witness")["commits"][0]["offset"], 1, "the commit")


@scenario()
def ended_sessions(node: LimitedNode) -> Check:
    """Consumers receive messages from several partitions, and time out without a commit."""
    node.post("/admin/topics", name="t", partitions=8)
    publish_keys(node, "t", 16)
    groups = 2048

    def abandon(connection: Connection, group: str, consumer: str) -> Any:
        while True:
            response = connection.post("/poll", topic="t", group=group, consumer=consumer, session_timeout_ms=1000)
            if response["records"]:
                return response["cursor"]

    with node.connect() as connection:
        cursors = {group: abandon(connection, group, "c") for group in ("control", "witness")}
    until("the sessions end", lambda: not any(node.get(f"/admin/groups/{it}")["members"] for it in cursors))
    node.post("/commit", group="control", consumer="c", cursor=cursors["control"])

    for wave in range(FACTOR * 128 * 32 // groups):

        def step(connection: Connection, number: int, wave: int = wave) -> None:
            abandon(connection, long_name("group", number), long_name("consumer", wave))

        started = time.monotonic()
        flood(node, groups, step, connections=64)
        # A group's next consumer would have to wait for the previous session to end.
        time.sleep(max(0, started + 1.2 - time.monotonic()))
    expect_refusal(lambda: node.post("/commit", group="witness", consumer="c", cursor=cursors["witness"]), "^409")
    return lambda: expect(node.get("/admin/groups/control")["lag"], 0, "the lag after the late commit")


@scenario()
def shared_progress(node: LimitedNode) -> Check:
    """Groups commit in gossip topics and are deleted, which frees the budget for groups but not their shared progress."""
    topics = create_topics(node, 200, mode="gossip")
    flood(node, len(topics), lambda connection, it: connection.post("/publish", topic=topics[it], message="x"))
    positions = offsets(topics, 1, 1)

    def step(connection: Connection, number: int) -> None:
        commit(connection, long_name("group", number), positions)
        if number % 100:
            delete_group(connection, long_name("group", number))

    count = FACTOR * 32 * MIB // (640 + 249 + 80 * len(topics))
    flood(node, count, step)
    expect("share in gossip topics has reached 32 MiB" in node.log.read_text(), True, "the log names the limit")
    return lambda: _expect_commits(node, list(range(0, count, 100)), len(topics))


@scenario()
def finished_ranges(node: LimitedNode) -> Check:
    """Workers of gossip queues acknowledge every second message, so that each is a range of its own."""
    queues, ranges = 20, FACTOR * 256
    node.post("/admin/topics", name="t", mode="gossip")
    publish_keys(node, "t", 2 * ranges)

    def work(connection: Connection, number: int) -> None:
        taken = 0
        while taken < 2 * ranges:
            records = connection.post("/take", topic="t", group=f"q{number}", max=500, lease_ms=3_600_000)["records"]
            connection.post("/ack", group=f"q{number}", leases=[it["lease"] for it in records if it["offset"] % 2])
            taken += len(records)

    def check() -> None:
        for number in range(queues):
            queue = node.get(f"/admin/groups/q{number}")["queue"]
            expect((queue["totals"]["acked"], queue["leased"] + queue["backlog"]), (ranges, ranges), "acked and open messages")

    flood(node, queues, work, connections=queues)
    # The node shares progress about a tenth of a second later.
    time.sleep(1)
    check()
    return check


@scenario()
def commits(node: LimitedNode) -> Check:
    """Each new group commits in 200 partitions."""
    positions = offsets(create_topics(node, 1, partitions=200), 200, 0)
    count = FACTOR * GROUP_BUDGET_BYTES // (1280 + 249 + 200 * 128)
    accepted = flood(node, count, lambda it, number: commit(it, long_name("group", number), positions), refusal=POLICY_VIOLATION)
    _expect_full_budget(node)
    with node.connect() as connection:
        commit(connection, long_name("group", accepted[0]), positions)
    return lambda: _expect_commits(node, accepted, 200)


@scenario()
def members(node: LimitedNode) -> Check:
    """Each new group has a member with a subscription of 200 KB."""
    create_topics(node, 1)
    data = bytes(200_000)
    count = FACTOR * GROUP_BUDGET_BYTES // len(data)
    accepted = flood(node, count, lambda it, number: join(it, long_name("group", number), "t0", data), refusal=POLICY_VIOLATION)
    _expect_full_budget(node)

    def check() -> None:
        groups = node.get("/admin/groups?contains=group-")["groups"]
        expect(sum(bool(it["members"]) for it in groups), len(accepted), "groups with a member")

    return check


@scenario()
def queues(node: LimitedNode) -> Check:
    publish_keys(node, "t", 10)

    def create(connection: Connection, number: int) -> None:
        connection.post("/admin/groups", name=long_name("queue", number), kind="queue", topic="t")

    accepted = flood(node, FACTOR * 1000, create, refusal="at most 1000 queues")
    expect_between(len(accepted), 1000, 1032, "queues")
    return lambda: expect(group_count(node), len(accepted), "queues")


@scenario()
def open_messages(node: LimitedNode) -> Check:
    """Workers take messages, and never answer."""
    count, budget = 40, 48 * MIB
    messages = FACTOR * budget // (256 * count)
    publish_keys(node, "t", messages)

    def take_all(connection: Connection, number: int) -> None:
        while connection.post("/take", topic="t", group=f"q{number}", max=1000, lease_ms=3_600_000, timeout_ms=1000)["records"]:
            pass

    flood(node, count, take_all, connections=8)
    # Each queue may open 100 messages even when the budget is used up.
    most = budget + count * 100 * 256
    expect_between(node.metric('hark_memory_bytes{for="queues"}'), budget // 2, most, "the memory of queues")
    lags = [messages] * count
    return lambda: expect([it["lag"] for it in node.get("/admin/groups")["groups"]], lags, "the lags")


def _expect_full_budget(node: LimitedNode) -> None:
    expect_between(node.metric(GROUP_MEMORY), GROUP_BUDGET_BYTES // 2, GROUP_BUDGET_BYTES, "the memory of groups")

    # Kafka's response has only a code. Small groups may still fit into the rest of the budget.
    def subscribe() -> None:
        for number in range(200):
            node.post("/subscribe", topic="t0", group=long_name("late", number), consumer="c")

    expect_refusal(subscribe, "limit_reached.*memory")


def _expect_commits(node: LimitedNode, numbers: list[int], commits_each: int) -> None:
    # A request that meets the limit stores some of its commits, and reports the others as refused.
    expect_between(node.get("/admin/groups?contains=group-&max=1")["total"], len(numbers), len(numbers) + 32, "groups")

    def check(connection: Connection, number: int) -> None:
        group = connection.get(f"/admin/groups/{long_name('group', numbers[number])}")
        expect(len(group["commits"]), commits_each, "commits of a group")

    flood(node, len(numbers), check, connections=4)
