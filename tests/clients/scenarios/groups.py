"""Consumer groups."""

import json

from tests.harktest.waiting import expect

from .scene import Scene, job_numbers, jobs, scenario


@scenario("leader")
@scenario("gossip", slow=True)
def a_stopped_member_commits_and_leaves(scene: Scene) -> None:
    topic, group = scene.topic(2), scene.name()
    scene.fill(topic, jobs(10))
    member = scene.start("consume", topic=topic, group=group, session_timeout_ms=600_000)
    member.wait("handled", 10)
    expect(sorted(job_numbers(member.stop())), list(range(10)), "the messages")
    expect(scene.cluster.group(group)["members"], [], "members")
    scene.wait_until_finished(group)


@scenario()
def an_exception_commits_only_the_earlier_messages(scene: Scene) -> None:
    topic, group = scene.topic(), scene.name()
    scene.fill(topic, jobs(2) + jobs(1, 2, fail=1) + jobs(1, 3))
    for expected in [0, 1, 2], [2]:
        member = scene.start("consume", topic=topic, group=group)
        expect(member.wait("error")[0]["message"][-15:], "planned failure", "the error")
        expect(job_numbers(member), expected, "the messages")


@scenario()
def a_pattern_is_consumed(scene: Scene) -> None:
    prefix, group = scene.name(), scene.name()
    for n in range(2):
        scene.fill(scene.topic(2, prefix), jobs(3, 3 * n, sleep_ms=300))
    member = scene.start("consume", topic=f"{prefix}*", group=group)
    member.wait("handled", 6)
    scene.wait_until_finished(group)
    expect(sorted(job_numbers(member)), list(range(6)), "the messages")


@scenario(also=["asyncio", "chromium"])
def a_transaction_commits_its_input_once(scene: Scene) -> None:
    topic, output, group = scene.topic(2), scene.topic(), scene.name()
    scene.fill(topic, jobs(6))
    relay, client = scene.relay("lose", "/transactions", 2)
    scene.start("consume", client, topic=topic, group=group, output=output).wait("handled", 6)
    scene.wait_until_finished(group)
    expect(relay.has_struck, True, "the fault happened")
    scene.expect_stored(output, [json.dumps(it, separators=(",", ":")) for it in jobs(6)])


@scenario(also=["asyncio"])
def a_batch_is_committed_whole_or_not_at_all(scene: Scene) -> None:
    topic, group = scene.topic(), scene.name()
    scene.fill(topic, jobs(5) + jobs(1, 5, fail=1))
    for expected in [4, 2], [2]:
        member = scene.start("consume", topic=topic, group=group, batch_size=4)
        member.wait("error")
        expect([it["size"] for it in member.events("batch")], expected, "the batches")


@scenario(slow=True)
def a_member_that_has_become_slow_hands_partitions_over(scene: Scene) -> None:
    topic, group = scene.topic(4), scene.name()
    # The quick messages make the member ask for large responses.
    for batch in jobs(100), jobs(150, 100, sleep_ms=1000):
        for partition in range(4):
            scene.fill(topic, batch, partition=partition)
    first = scene.start("consume", topic=topic, group=group)
    first.until("a slow message", lambda: any(it >= 100 for it in job_numbers(first)))

    began = len(first.events("handled"))
    scene.start("consume", topic=topic, group=group).wait("message")
    slow = [it for it in job_numbers(first)[began:] if it >= 100]
    expect(len(slow) < 15, True, f"the first member has handled only a few messages meanwhile, not {len(slow)}")
