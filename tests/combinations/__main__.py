"""Runs random histories of all operations against three nodes, and compares every answer with a model. See README.md."""

import argparse
import itertools
import re
import shutil
import signal
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import processes
import small_disks
import waiting
from history import DEFAULT_OPERATIONS, OPERATIONS, TOUR, History, draw, parse, shrink, text_of
from runner import Run
from waiting import Failure

# Together with TOUR, the default histories have every default operation and writer, transactions in leader mode, and changes of
# mode under MQTT subscribers. Other weights need another seed.
DEFAULT_SEED = 71976


class Failed(NamedTuple):
    # The steps up to the one that failed.
    history: History
    error: str
    directory: Path

    def kind(self) -> str:
        """Returns the name of the check, without the values that differ between runs."""
        return re.sub(r"\d+", "", re.sub(r"^after \d+ s: ", "", self.error).split(":")[0])


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", type=Path, help="the hark program under test")
    parser.add_argument("--seed", type=int, help="the first seed; without one, a fixed history runs too")
    parser.add_argument("--seeds", type=int, default=2, help="the number of random histories")
    parser.add_argument("--minutes", type=float, help="run further seeds for this long instead")
    parser.add_argument("--steps", type=int, default=26, help="the number of random steps in a history")
    parser.add_argument("--jobs", type=int, default=3, help="the number of histories that run at once")
    parser.add_argument("--deadline", type=int, default=waiting.DEADLINE, help="the seconds after which a wait fails")
    parser.add_argument("--shrink", action="store_true", help="shorten each history that fails")
    parser.add_argument("--replay", type=parse, metavar="HISTORY", help="run this history instead")
    arguments = parser.parse_args()
    waiting.DEADLINE = arguments.deadline

    first = DEFAULT_SEED if arguments.seed is None else arguments.seed
    seeds: Iterator[int] = iter(range(first, first + arguments.seeds))
    if arguments.minutes:
        until = time.monotonic() + 60 * arguments.minutes
        seeds = itertools.takewhile(lambda _: time.monotonic() < until, itertools.count(first))

    def drawn(seed: int) -> tuple[str, History]:
        return f"seed {seed}", draw(seed, arguments.steps, DEFAULT_OPERATIONS if arguments.seed is None else OPERATIONS)

    # Unlike a generator, `map` and `chain` can be shared by threads.
    histories: Iterator[tuple[str, History]] = map(drawn, seeds)
    if arguments.replay:
        histories = iter([("replay", arguments.replay)])
    elif arguments.seed is None:
        histories = itertools.chain([("tour", parse(TOUR))], histories)
    outcomes: list[bool] = []

    def work() -> None:
        for name, history in histories:
            outcomes.append(False)
            place = len(outcomes) - 1
            outcomes[place] = report(arguments.program.resolve(), name, history, shrinks=arguments.shrink)

    signal.signal(signal.SIGTERM, signal.default_int_handler)
    workers = [threading.Thread(target=work, daemon=True) for _ in range(arguments.jobs)]
    try:
        for worker in workers:
            worker.start()
        for worker in workers:
            worker.join()
    finally:
        processes.kill_all()
    print(f"{sum(outcomes)} of {len(outcomes)} histories passed")
    return int(not all(outcomes))


def report(program: Path, name: str, history: History, *, shrinks: bool) -> bool:
    started = time.monotonic()
    if (first := attempt(program, history)) is None:
        print(f"ok     {name}: {time.monotonic() - started:.0f} s", flush=True)
        return True
    failed = first

    def fails_alike(shorter: History) -> bool:
        nonlocal failed
        if (again := attempt(program, shorter)) is None:
            return False
        is_alike = again.kind() == first.kind()
        shutil.rmtree((failed if is_alike else again).directory)
        failed = again if is_alike else failed
        return is_alike

    if shrinks:
        shrink(failed.history, fails_alike)
    print(f"FAILED {name}: {failed.error}\n  logs: {failed.directory}\n  --replay '{text_of(failed.history)}'", flush=True)
    return False


def attempt(program: Path, history: History) -> Failed | None:
    directory, done = Path(tempfile.mkdtemp(prefix="hark-combinations-")), 0
    fills_disks = any(it.operation == "fill_disk" for it in history)
    if fills_disks and not small_disks.ARE_AVAILABLE:
        print("fill_disk does nothing, because no mount namespace can be created", flush=True)
    run = Run(program, directory, has_small_disks=fills_disks and small_disks.ARE_AVAILABLE)
    try:
        for step in history:
            done += 1
            run.execute(step)
        run.finish()
    except Failure as error:
        return Failed(history[:done], str(error), directory)
    finally:
        run.close()
    shutil.rmtree(directory)
    return None


sys.exit(main())
