"""Workers."""

import json

from tests.harktest.ports import free_address
from tests.harktest.waiting import eventually, expect, until

from .scene import Scene, jobs, scenario


@scenario("leader")
@scenario("gossip", slow=True)
def a_failing_job_is_retried_and_keeps_its_reason(scene: Scene) -> None:
    topic = scene.topic()
    queue = scene.queue(topic, max_attempts=2, retry_ms=100)
    scene.fill(topic, jobs(1, fail=1) + jobs(1, 1, fail=9))
    worker = scene.start("work", topic=topic, queue=queue)
    expect(worker.wait("handled")[0]["offset"], 0, "the job that succeeds")
    until("a job has failed", lambda: scene.open_jobs(queue, "failed"))
    expect(["planned failure" in it["reason"] for it in scene.open_jobs(queue, "failed")], [True], "the cause is in the reason")
    attempts = sorted((it["offset"], it["attempt"]) for it in worker.events("message"))
    expect(attempts, [(0, 1), (0, 2), (1, 1), (1, 2)], "offsets and attempts")


@scenario(also=["asyncio", "chromium"])
def a_stopped_worker_holds_no_lease(scene: Scene) -> None:
    topic, queue = scene.topic(), scene.name()
    scene.fill(topic, jobs(20, sleep_ms=1000))
    worker = scene.start("work", topic=topic, queue=queue, concurrency=3, lease_ms=600_000)
    worker.wait("message", 3)
    worker.stop()
    expect(scene.open_jobs(queue, "leased") + scene.open_jobs(queue, "waiting"), [], "jobs that other workers cannot take")
    expect(len(scene.open_jobs(queue, "ready")) + len(worker.events("handled")), 20, "ready and handled jobs")


@scenario()
def a_worker_waits_for_its_topic(scene: Scene) -> None:
    topic, queue = scene.name(), scene.name()
    worker = scene.start("work", topic=topic, queue=queue)
    eventually(lambda: scene.cluster.group(queue))
    scene.fill(topic, jobs(1))
    worker.wait("handled")


@scenario()
def a_worker_outlasts_a_proxys_page(scene: Scene) -> None:
    topic = scene.topic()
    scene.fill(topic, jobs(2))
    relay, _ = scene.relay("page", "/take", 2)
    scene.start("work", {"servers": relay.address}, topic=topic, queue=scene.name()).wait("handled", 2)
    expect(relay.has_struck, True, "the fault happened")


@scenario(also=["asyncio"])
def each_request_gets_its_own_reply(scene: Scene) -> None:
    topic = scene.name()
    scene.start("respond", topic=topic)
    callers = [scene.start("request", topic=topic, value={"n": n}) for n in range(3)]
    expect([it.done().texts() for it in callers], [["1"], ["2"], ["3"]], "the replies")
    scene.start("request", topic=topic, value={}).fails("InvalidError", "rejected")
    scene.start("request", topic=scene.topic(), value={}, timeout_ms=500).wait("error")
    # The timeout also ends the retries.
    scene.start("request", {"servers": free_address(), "retry_for_ms": 10**7}, topic=topic, value={}, timeout_ms=300).wait(
        "error"
    )


@scenario()
def a_reply_that_cannot_be_published_is_an_error(scene: Scene) -> None:
    topic = scene.name()
    responder = scene.start("respond", topic=topic)
    requests = [{"size": 2_000_000}, {"size": 20_000_000}, {"unserializable": True}]
    for it in requests:
        scene.start("request", topic=topic, value=it).fails("InvalidError", "rejected")
    scene.wait_until_finished(f"{topic}.responders")
    expect([json.loads(it) for it in responder.texts()], requests, "the calls of the handler")


@scenario()
def a_transaction_acknowledges_its_job_once(scene: Scene) -> None:
    topic, output, queue = scene.topic(), scene.topic(), scene.name()
    scene.fill(topic, jobs(4))
    relay, client = scene.relay("vanish", "/transactions", 2)
    scene.start("work", client, topic=topic, queue=queue, output=output).wait("handled", 4)
    scene.wait_until_finished(queue)
    expect(relay.has_struck, True, "the fault happened")
    scene.expect_stored(output, [json.dumps(it, separators=(",", ":")) for it in jobs(4)])


@scenario()
def a_responders_failure_reaches_the_caller(scene: Scene) -> None:
    topic = scene.name()
    scene.start("respond", topic=topic)
    expect(scene.start("request", topic=topic, value={"fail": 2, "n": 1}).done().texts(), ["2"], "the third attempt's reply")
    caller = scene.start("request", topic=topic, value={"fail": 9})
    caller.fails("InvalidError", "responder_failed")
    expect("planned failure" in caller.events("error")[0]["message"], True, "the cause is in the error")

    for name in topic, f"{topic}.replies":
        expect(scene.cluster.nodes[0].get(f"/admin/topics/{name}")["config"], {"retention_ms": 3_600_000}, "the settings")
