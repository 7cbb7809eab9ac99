"""The command line's options. They are set before pytest imports the scenarios."""

from dataclasses import dataclass, fields
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]


@dataclass
class Options:
    hark: Path = ROOT / "target/debug/hark"
    deadline: int = 180
    jobs: int | None = None
    seed: int | None = None
    seeds: int | None = None
    steps: int = 26
    replay: str | None = None
    shrink: bool = False
    broker: str | None = None
    websocket: str | None = None
    upgrade_from: Path | None = None
    transfer_seconds: int = 600

    def update(self, config: pytest.Config) -> None:
        """Takes the values that the command line gives."""
        for field in fields(self):
            if (value := config.getoption(field.name)) is not None:
                setattr(self, field.name, value)


OPTIONS = Options()


def declare(parser: pytest.Parser) -> None:
    add = parser.getgroup("hark", "scenarios against Hark").addoption
    add("--hark", type=_program, metavar="PROGRAM", help="the program under test; by default target/debug/hark")
    add("--deadline", type=int, metavar="SECONDS", help=f"the timeout of each wait; by default {Options.deadline}")
    add("--jobs", type=int, metavar="N", help="the number of scenarios that run at once; by default each suite chooses")

    add("--seed", type=int, metavar="N", help="combinations, rights: the first seed")
    add("--seeds", type=int, metavar="N", help="combinations, rights: the number of seeds")
    add("--steps", type=int, metavar="N", help=f"combinations: the random steps of a history; by default {Options.steps}")
    add("--replay", metavar="HISTORY", help="combinations: run only this history")
    add("--shrink", action="store_true", help="combinations: shorten each history that fails")

    add("--broker", metavar="HOST:PORT", help="mqtt: test this running broker instead of Hark")
    add("--websocket", metavar="HOST:PORT", help="mqtt: the WebSocket listener of that broker")

    add("--upgrade-from", type=_program, metavar="PROGRAM", help="kafka, upgrades: the older hark")
    add("--transfer-seconds", type=int, metavar="N", help="kafka: the duration of the transfers between accounts")


def _program(path: str) -> Path:
    if not Path(path).is_file():
        raise pytest.UsageError(f"no such program: {path}")
    return Path(path).resolve()
