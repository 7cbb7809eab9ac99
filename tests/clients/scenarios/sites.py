"""Clients of an edge node, with and without its hub."""

from tests.harktest.waiting import eventually, expect, until

from .scene import Scene, as_messages, job_numbers, jobs, scenario


@scenario(slow=True)
def an_edge_node_serves_its_clients_without_its_hub(scene: Scene) -> None:
    hub = scene.node("--bootstrap")
    edge = scene.node("--edge", "--default-mode=gossip", f"--peers={hub.peer_address}")
    scene.servers = edge.address
    for mode in "leader", "gossip":
        scene.post("/admin/topics", {"name": mode, "mode": mode}, hub)
        until("the edge node knows the topic", lambda: mode in edge.topics())  # noqa: B023 - called at once
    readers = [scene.subscribe("gossip"), scene.start("consume", topic="gossip", group="g")]
    readers.append(scene.start("work", topic="gossip", queue="q"))

    def exchange(first: int) -> None:
        messages = [{"json": it} for it in jobs(4, first)]
        scene.start("publish", topic="gossip", messages=[messages[0], messages[1] | {"id": scene.name()}]).done()
        scene.start("publish", topic="gossip", messages=[messages[2] | {"delay_ms": 1}]).done()
        scene.start("produce", topic="gossip", messages=messages[3:]).done()
        for it in readers:
            it.until("all messages", lambda: set(job_numbers(it)) == set(range(first + 4)))  # noqa: B023 - called at once

    exchange(0)
    scene.start("transaction", messages=[{"topic": "leader", "text": "forwarded"}]).done()
    expect(scene.start("last", topic="leader").done().texts(), ["forwarded"], "the last message")

    hub.kill()
    late = scene.subscribe("gossip")
    exchange(4)
    expect(sorted(it["text"] for it in late.wait("message", 4)), sorted(readers[0].texts()[4:]), "a new reader's messages")
    scene.start("respond", topic="new")
    expect(scene.start("request", topic="new", value={"n": 1}).done().texts(), ["2"], "the reply in new topics")
    [refusal] = scene.start("publish", {"retry_for_ms": 1000}, topic="leader", messages=as_messages("a")).wait("error")
    expect(refusal["kind"], "UnavailableError", "the refusal of a topic in leader mode")

    hub.start()
    exchange(8)
    expect(sorted(job_numbers(readers[0])), list(range(12)), "the subscriber's messages")
    eventually(lambda: expect(len(scene.records("gossip", hub)), 12, "the messages at the hub"))
