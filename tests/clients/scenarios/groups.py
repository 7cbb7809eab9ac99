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
