"""The node that the clients use is killed or stopped while they work. It also leads a partition of each topic."""

import json

from tests.harktest.waiting import expect

from .publishing import expect_order_by_key
from .scene import MODES, Scene, job_numbers, jobs, numbers, scenario
from .suite import Stage

# A stopped node is noticed only by its silence.
CLIENT = {"timeout_ms": 3000}


@scenario(*MODES, stage=Stage.KILLED)
@scenario(*MODES, slow=True, stage=Stage.STOPPED)
def numbered_messages_arrive_once(scene: Scene) -> None:
    topic = scene.topic(3)
    reader = scene.subscribe(topic, CLIENT)
    batches = {"publish": numbers(40), "produce": numbers(40, 40)}
    # Messages that only the failed node has would be missing until it returns, so in gossip mode the writers use another.
    client = {"servers": scene.cluster.nodes[1].address if scene.mode == "gossip" else scene.servers}
    keyed = {op: [{"text": it, "key": f"{op}{int(it) % 5}"} for it in texts] for op, texts in batches.items()}
    scene.expect_outage()
    writers = [scene.start(op, client | CLIENT, topic=topic, messages=it, pause_ms=50) for op, it in keyed.items()]
    for writer in writers:
        writer.done()
    reader.until("all messages", lambda: set(reader.texts()) >= set(numbers(80)))
    expect(sorted(reader.texts()), sorted(numbers(80)), "the messages")
    expect_order_by_key(scene.expect_stored(topic, numbers(80)))


@scenario(*MODES, stage=Stage.KILLED)
@scenario(*MODES, slow=True, stage=Stage.STOPPED)
def a_group_and_a_queue_finish_their_work(scene: Scene) -> None:
    topic, group, queue = scene.topic(3), scene.name(), scene.name()
    # The input of a transaction needs its coordinator, which gossip mode does not wait for.
    outputs = [{"output": scene.topic()} if scene.mode == "leader" else {} for _ in range(2)]
    scene.fill(topic, jobs(1))
    member = scene.start("consume", CLIENT, topic=topic, group=group, **outputs[0])
    worker = scene.start("work", CLIENT, topic=topic, queue=queue, concurrency=2, lease_ms=5000, **outputs[1])
    for it in member, worker:
        it.wait("handled")
    scene.expect_outage()
    scene.fill(topic, jobs(7, 1, sleep_ms=200))
    member.until("all messages", lambda: set(job_numbers(member)) == set(range(8)))
    worker.until("all jobs", lambda: set(job_numbers(worker)) == set(range(8)))
    for output in filter(None, outputs):
        scene.expect_stored(
            output["output"], [json.dumps(it, separators=(",", ":")) for it in jobs(1) + jobs(7, 1, sleep_ms=200)]
        )
