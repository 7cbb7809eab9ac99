"""Tests the Python and JavaScript clients against a Hark program. See ../README.md."""

import argparse
import importlib
import shutil
import signal
import sys
import tempfile
import threading
import time
import traceback
from fnmatch import fnmatch
from functools import partial
from pathlib import Path

import processes
import waiting
from scene import SCENARIOS, Outage, Scene
from world import World, in_background

MODULES = "sites recipes groups queues logins subscriptions publishing programs javascript renewals outages"
# This group has deadlines of a few seconds, so it does not share the drivers and the processors with the others.
TIMED = "renewals"
# These groups fail a node of the shared cluster, so they run after the others, one by one.
OUTAGES = {"stopped": signal.SIGSTOP, "killed": signal.SIGKILL}
AT_ONCE = 24


def main() -> int:
    parser = argparse.ArgumentParser(prog="checker", description=__doc__)
    parser.add_argument("program", type=Path, help="the hark program under test")
    parser.add_argument("patterns", nargs="*", default=["*"], help="run only matching scenarios, as in 'queues/*/node'")
    parser.add_argument("--slow", action="store_true", help="run the slow scenarios too")
    parser.add_argument("--deadline", type=int, default=waiting.DEADLINE, metavar="SECONDS", help="the timeout of each wait")
    arguments = parser.parse_intermixed_args()
    waiting.DEADLINE = arguments.deadline

    for module in MODULES.split():
        importlib.import_module(module)
    names = [name for name, it in SCENARIOS.items() if arguments.slow or not it.slow]
    names = [name for name in names if any(fnmatch(name, pattern) for pattern in arguments.patterns)]
    if not names:
        parser.error("no scenario matches")

    run = Run(World(arguments.program.resolve(), Path(tempfile.mkdtemp(prefix="hark-clients-"))))
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        run.all(names)
    finally:
        processes.kill_all()
    if run.failures:
        print(*reversed(run.failures), f"logs and data: {run.world.directory}", sep="\n")
    else:
        shutil.rmtree(run.world.directory)
    print(f"{len(names) - len(run.failures)} ok, {len(run.failures)} failed")
    return 1 if run.failures else 0


class Run:
    def __init__(self, world: World) -> None:
        self.world = world
        self.failures: list[str] = []
        page = processes.free_address()
        self._page_port = page.rpartition(":")[2]
        processes.ENVIRONMENT["HARK_ALLOW_ORIGIN"] = f"http://{page}"

    def all(self, names: list[str]) -> None:
        victim = self.world.cluster.nodes[-1]
        no_outage = Outage([], lambda: None)
        self._together([it for it in names if it.partition("/")[0] not in (TIMED, *OUTAGES)], no_outage, AT_ONCE)
        self._together([it for it in names if it.startswith(f"{TIMED}/")], no_outage, AT_ONCE)
        for group, number in OUTAGES.items():
            if members := [it for it in names if it.startswith(f"{group}/")]:
                self.world.cluster.wait_until_healthy()
                outage = Outage(members, partial(victim.signal, number))
                self._together(members, outage, len(members))
                outage.timer.join()
                victim.signal(signal.SIGCONT)

    def _together(self, names: list[str], outage: Outage, at_once: int) -> None:
        slots = threading.Semaphore(at_once)
        running = []
        for name in names:
            slots.acquire()
            running.append(in_background(partial(self._one, name, outage)))
            running[-1].add_done_callback(lambda _: slots.release())
        for future in running:
            future.result()

    def _one(self, name: str, outage: Outage) -> None:
        started, verdict = time.monotonic(), "ok"
        try:
            with Scene(self.world, name, outage, self._page_port) as scene:
                SCENARIOS[name].body(scene)
        except Exception as error:  # noqa: BLE001 - the other scenarios continue
            verdict = "FAILED"
            places = [f"{Path(it.filename).name}:{it.lineno}" for it in reversed(traceback.extract_tb(error.__traceback__))]
            self.failures.append(f"FAILED {name}: {type(error).__name__}: {error}\n    at {', '.join(places[:-1])}")
        outage.arrive(name)
        print(f"{verdict:7} {name:90} {time.monotonic() - started:5.1f} s\n", end="", flush=True)


sys.exit(main())
