"""The suite of floods. Each scenario has a node of its own, and they run one at a time."""

import resource
import shutil
import tempfile
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

from tests.harktest.faults.memory_limit import memory_limit
from tests.harktest.processes import Command
from tests.harktest.suite import Suite
from tests.harktest.waiting import Failure, eventually
from tests.harktest.world import World

from .flood import Check, Flood, expect_between
from .node import MIB, QUICK_S, LightClient, LimitedNode

SUITE = Suite("memory", World, at_once=1)


def scenario(*, options: Command = ()) -> Callable[[Flood], Flood]:
    """Declares a flood of a node that has these further options."""

    def declare(flood: Flood) -> Flood:
        SUITE.add(flood, partial(run, flood, options), marks=["slow"])
        return flood

    return declare


def add(function: Callable[..., Check], label: str, *arguments: object, **keywords: object) -> None:
    """Declares a flood whose function takes these arguments before the node."""
    SUITE.add(function, partial(run, partial(function, *arguments, **keywords), ()), label, marks=["slow"])


def run(flood: Flood, options: Command, world: World) -> None:
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    directory = Path(tempfile.mkdtemp(dir=world.directory))

    with memory_limit() as wrapper:
        node = LimitedNode(world.program, directory, wrapper, options)
        light = LightClient(node)
        try:
            flood_and_restart(flood, node, light)
        except (OSError, Failure) as error:
            # A dying node closes its connections before it has an exit status.
            time.sleep(1)
            error.add_note(f"the node's exit status: {node.process.poll()}; log and data: {directory}")
            raise
        finally:
            for it in node, *node.peers:
                it.kill()
            print(
                f"\nthe next result had a peak of {node.peak_bytes // MIB} MiB, and delayed the light client {light.slowest_s:.1f} s",
                end="",
            )

    shutil.rmtree(directory)


def flood_and_restart(flood: Flood, node: LimitedNode, light: LightClient) -> None:
    node.start()
    with light.running():
        check = flood(node)
    node.check_alive()

    node.kill()
    node.start()
    # The node is ready before its coordinators have loaded their groups.
    eventually(check)
    light.check_after_restart()

    expect_between(round(light.slowest_s, 1), 0, QUICK_S, "seconds for the light client's slowest publish and read")
