"""The histories to run: a fixed one, random ones, and those that once failed."""

import re
import shutil
import tempfile
from functools import partial
from pathlib import Path
from typing import NamedTuple

import pytest

from tests.harktest.faults import small_disks
from tests.harktest.options import OPTIONS
from tests.harktest.suite import Suite
from tests.harktest.waiting import Failure
from tests.harktest.world import World

from .history import DEFAULT_OPERATIONS, OPERATIONS, TOUR, History, draw, parse, shrink, text_of
from .runner import Run

# Together with TOUR, the default histories have every default operation and writer, transactions in leader mode, and changes of
# mode under MQTT subscribers. Other weights need another seed.
DEFAULT_SEED = 71976
DEFAULT_SEEDS = 2

SUITE = Suite("combinations", World, at_once=3, slow_at_once=3)


class Failed(NamedTuple):
    # The steps up to the one that failed.
    history: History
    error: str
    directory: Path

    def kind(self) -> str:
        """Returns the name of the check, without the values that differ between runs."""
        return re.sub(r"\d+", "", re.sub(r"^after \d+ s: ", "", self.error).split(":")[0])


def history_agrees_with_the_model(world: World, history: History) -> None:
    if (failed := attempt(world, history)) is None:
        return

    if OPTIONS.shrink:
        failed = shortest_failure(world, failed)
    pytest.fail(f"{failed.error}\n  logs: {failed.directory}\n  --replay '{text_of(failed.history)}'", pytrace=False)


def declare_histories() -> None:
    def declare(label: str, history: History, *marks: str) -> None:
        SUITE.add(history_agrees_with_the_model, partial(history_agrees_with_the_model, history=history), label, marks=marks)

    if OPTIONS.replay:
        return declare("replay", parse(OPTIONS.replay))

    if OPTIONS.seed is None:
        declare("tour", parse(TOUR))
        for number, line in enumerate(Path(__file__).with_name("replays.txt").read_text().splitlines(), 1):
            declare(f"replays.txt:{number}", parse(line), "slow")

    first = DEFAULT_SEED if OPTIONS.seed is None else OPTIONS.seed
    operations = DEFAULT_OPERATIONS if OPTIONS.seed is None else OPERATIONS
    for seed in range(first, first + (OPTIONS.seeds or DEFAULT_SEEDS)):
        declare(f"seed-{seed}", draw(seed, OPTIONS.steps, operations))


def shortest_failure(world: World, first: Failed) -> Failed:
    """Removes steps for as long as the same check fails."""
    failed = first

    def fails_alike(shorter: History) -> bool:
        nonlocal failed
        if (again := attempt(world, shorter)) is None:
            return False
        is_alike = again.kind() == first.kind()
        shutil.rmtree((failed if is_alike else again).directory)
        failed = again if is_alike else failed
        return is_alike

    shrink(failed.history, fails_alike)
    return failed


def attempt(world: World, history: History) -> Failed | None:
    directory = Path(tempfile.mkdtemp(dir=world.directory))
    fills_disks = any(it.operation == "fill_disk" for it in history)
    if fills_disks and not small_disks.ARE_AVAILABLE:
        print("fill_disk does nothing, because no mount namespace can be created", flush=True)

    run = Run(world.program, directory, has_small_disks=fills_disks and small_disks.ARE_AVAILABLE)
    done = 0
    try:
        for step in history:
            done += 1
            run.execute(step)
        run.finish()
    except Failure as error:
        # pytest prints failures only at the end of a run, which may be an hour away.
        (directory / "failure.txt").write_text(f"{error}\n{text_of(history[:done])}\n")
        return Failed(history[:done], str(error), directory)
    finally:
        run.close()

    shutil.rmtree(directory)
    return None


declare_histories()
