"""The suite of the clients, whose scenarios run in stages on one cluster."""

import signal
import threading
from collections.abc import Callable, Iterable
from enum import Enum
from functools import partial
from pathlib import Path

from tests.harktest.options import OPTIONS
from tests.harktest.ports import free_address
from tests.harktest.suite import RunTogether, Scenario, Suite
from tests.harktest.world import World

from .driver import Driver


class Stage(Enum):
    """The stages in their order. A value is part of its scenarios' names."""

    ORDINARY = ""
    # These have deadlines of a few seconds, so they do not share the drivers and the processors with the others.
    TIMED = "timed"
    # In these two, a node of the shared cluster fails.
    STOPPED = "stopped"
    KILLED = "killed"


class Outage:
    """The failure of one node, half a second after all scenarios of its stage have prepared for it or have ended."""

    def __init__(self, names: Iterable[str], action: Callable[[], None]) -> None:
        self._absent = set(names)
        self.timer = threading.Timer(0.5, action)
        self._lock = threading.Lock()
        self.is_near = threading.Event()

    def arrive(self, name: str) -> None:
        with self._lock:
            self._absent.discard(name)
            if not self._absent and not self.is_near.is_set():
                self.timer.start()
                self.is_near.set()


class ClientWorld(World):
    """Adds the drivers, and the outage of the current stage."""

    def __init__(self, directory: Path) -> None:
        super().__init__(directory)
        self.outage = Outage([], lambda: None)
        # The origin of the page in which Chromium runs the client.
        self.origin = f"http://{free_address()}"
        self.cluster_options = [f"--allow-origin={self.origin}"]

    def driver(self, name: str) -> Driver:
        return self.once(name, lambda: Driver(name, self.directory, self.origin.rpartition(":")[2]))


class ClientSuite(Suite[ClientWorld]):
    def __init__(self) -> None:
        super().__init__("clients", ClientWorld, at_once=24, longest_first=["sites", "recipes", "groups", "queues", "logins"])
        self.stages: dict[Scenario[ClientWorld], Stage] = {}

    def run(self, world: ClientWorld, scenarios: list[Scenario[ClientWorld]], run_together: RunTogether) -> None:
        def of_stage(stage: Stage) -> list[Scenario[ClientWorld]]:
            return sorted((it for it in scenarios if self.stages[it] == stage), key=self.rank)

        for stage in Stage.ORDINARY, Stage.TIMED:
            run_together(of_stage(stage), OPTIONS.jobs or self.at_once)

        for stage, number in (Stage.STOPPED, signal.SIGSTOP), (Stage.KILLED, signal.SIGKILL):
            if members := of_stage(stage):
                world.cluster.wait_until_healthy()
                victim = world.cluster.nodes[-1]
                world.outage = Outage([it.name for it in members], partial(victim.signal, number))

                run_together(members, len(members))
                if world.outage.is_near.is_set():
                    world.outage.timer.join()
                victim.signal(signal.SIGCONT)


SUITE = ClientSuite()
