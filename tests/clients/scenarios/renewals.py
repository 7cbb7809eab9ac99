"""Handlers that take longer than a lease or a session, so that the client must renew it in time."""

from tests.harktest.waiting import expect

from .scene import Scene, job_numbers, jobs, scenario
from .suite import Stage


@scenario("leader", stage=Stage.TIMED)
@scenario("gossip", slow=True, stage=Stage.TIMED)
def a_long_job_keeps_its_lease(scene: Scene) -> None:
    topic, queue = scene.topic(), scene.name()
    scene.fill(topic, jobs(1, sleep_ms=7000) + jobs(3, 1))
    worker = scene.start("work", topic=topic, queue=queue, concurrency=2, lease_ms=4000)
    worker.wait("handled", 4)
    scene.wait_until_finished(queue)
    expect(sorted(job_numbers(worker)), [0, 1, 2, 3], "the jobs")
    expect(worker.events("handled")[0]["offset"], 1, "the first job to end")


@scenario(also=["asyncio"], stage=Stage.TIMED)
def a_handler_outlasts_the_session(scene: Scene) -> None:
    topic, group = scene.topic(), scene.name()
    scene.fill(topic, jobs(1, sleep_ms=7000) + jobs(1, 1))
    members = [scene.start("consume", topic=topic, group=group, session_timeout_ms=4000)]
    members[0].wait("message")
    members.append(scene.start("consume", topic=topic, group=group, session_timeout_ms=4000))
    members[0].wait("handled")
    scene.wait_until_finished(group)
    expect(sorted(job_numbers(*members)), [0, 1], "the messages of both members")
