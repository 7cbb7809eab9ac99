"""Scenarios at full size."""

import resource

from tests.harktest.faults.memory_limit import memory_limit
from tests.harktest.mqtt import packets
from tests.harktest.mqtt.device import Device
from tests.harktest.mqtt.packets import Kind
from tests.harktest.waiting import expect

from .retained import check_matches
from .scene import Scene, scenario

GROUP = "scale"


@scenario(GROUP, slow=True)
def ten_thousand_connections_fit_in_512_mib(scene: Scene) -> None:
    count = 10_000
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    server = scene.own_node(wrapper=scene.enter_context(memory_limit()))
    devices: list[Device] = []
    while len(devices) < count:
        batch = [scene.open() for _ in range(100)]
        for device in batch:
            subscribe = packets.subscribe(scene.version, {scene.name("all"): 1, scene.name(device.id): 1})
            device.send(packets.connect(scene.version, device.id, keep_alive=0, session_expiry=3600), subscribe)
        for device in batch:
            expect((device.take(Kind.CONNACK).reason, device.take(Kind.SUBACK).reasons), (0, [1, 1]), "the responses")
        devices += batch
    devices[0].publish(scene.name("all"), "to all")
    devices[0].publish_all(((scene.name(it.id), it.id) for it in devices), window=200)
    for device in devices:
        device.expect_next("to all", device.id)
    server.wait_until_healthy()


@scenario(GROUP, slow=True)
def forty_thousand_retained_matches_all_arrive(scene: Scene) -> None:
    check_matches(scene, 40_000)
