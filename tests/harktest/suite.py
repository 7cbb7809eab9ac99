"""Scenarios, and the suites that schedule them."""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from typing import Any

from .options import OPTIONS
from .world import World


@dataclass(frozen=True, eq=False)
class Scenario[W: World]:
    """One test of pytest: a function with one choice of arguments."""

    suite: Suite[W]
    # As pytest shows it, such as `codecs[java]`.
    name: str
    module: str
    run: Callable[[W], None]
    marks: frozenset[str]


# Runs these scenarios, at most this many at once, and returns when all have ended.
RunTogether = Callable[[Sequence[Scenario[Any]], int], None]

# The scenarios of each function, from which the plugin collects them.
SCENARIOS: dict[Callable[..., object], list[Scenario[Any]]] = {}


@dataclass(eq=False)
class Suite[W: World]:
    """Scenarios that share one world, and run side by side because they mostly wait."""

    name: str
    world: type[W]
    at_once: int
    slow_at_once: int = 1
    # The modules whose scenarios start first, so that no long one is left to run alone at the end.
    longest_first: Sequence[str] = ()

    def add(
        self, function: Callable[..., object], run: Callable[[W], None], *labels: str, marks: Iterable[str] = ()
    ) -> Scenario[W]:
        """Adds a scenario that is named after the function. The labels tell it from the function's other scenarios."""
        variant = "-".join(filter(None, labels))
        name = f"{function.__name__}[{variant}]" if variant else function.__name__
        scenario = Scenario(self, name, function.__module__.rpartition(".")[2], run, frozenset(marks))

        siblings = SCENARIOS.setdefault(function, [])
        assert all(it.name != name for it in siblings), f"two scenarios are named {name}"
        siblings.append(scenario)
        return scenario

    def run(self, world: W, scenarios: list[Scenario[W]], run_together: RunTogether) -> None:
        """Runs the selected scenarios: first the quick ones, then the slow ones."""
        ordered = sorted(scenarios, key=self.rank)
        run_together([it for it in ordered if "slow" not in it.marks], OPTIONS.jobs or self.at_once)
        run_together([it for it in ordered if "slow" in it.marks], OPTIONS.jobs or self.slow_at_once)

    def rank(self, scenario: Scenario[W]) -> int:
        if scenario.module in self.longest_first:
            return self.longest_first.index(scenario.module)
        return len(self.longest_first)
