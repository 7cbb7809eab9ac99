"""Makes each scenario a test of pytest, and runs the scenarios of a suite in threads.

The usual way to run tests side by side, pytest-xdist, starts a process for each worker. Scenarios could then share no
cluster and no driver, and sixteen workers would start sixteen clusters.
"""

import inspect
import queue
import shutil
import signal
import tempfile
from collections import deque
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

import pytest

from . import options, processes
from .options import OPTIONS
from .suite import SCENARIOS, Scenario, Suite
from .threads import in_background
from .world import World

# The directories of the suites that had a failure.
KEPT_DIRECTORIES = pytest.StashKey[list[Path]]()
LOG_LINES_SHOWN = 8


def pytest_addoption(parser: pytest.Parser) -> None:
    options.declare(parser)


def pytest_configure(config: pytest.Config) -> None:
    OPTIONS.update(config)
    config.stash[KEPT_DIRECTORIES] = []
    # Like Ctrl-C, so that the nodes end too.
    signal.signal(signal.SIGTERM, signal.default_int_handler)


def pytest_pycollect_makeitem(collector: pytest.Module, name: str, obj: object) -> list[pytest.Item] | None:
    is_defined_here = inspect.isfunction(obj) and obj.__module__ == collector.obj.__name__
    if not is_defined_here:
        return None

    assert callable(obj)
    return [ScenarioItem.from_parent(collector, name=it.name, scenario=it) for it in SCENARIOS.get(obj, [])] or None


def pytest_runtestloop(session: pytest.Session) -> bool | None:
    # In these cases pytest's own loop runs nothing, and reports why.
    if session.testsfailed or session.config.option.collectonly:
        return None

    suites: dict[Suite[Any], list[ScenarioItem]] = {}
    for item in session.items:
        if isinstance(item, ScenarioItem):
            suites.setdefault(item.scenario.suite, []).append(item)
        else:
            item.config.hook.pytest_runtest_protocol(item=item, nextitem=None)

    for suite, items in suites.items():
        run_suite(session, suite, items)
    if session.shouldfail:
        raise session.Failed(session.shouldfail)
    return True


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> None:
    def functions(outcome: str) -> set[str]:
        return {it.nodeid.rpartition("::")[2].partition("[")[0] for it in terminalreporter.stats.get(outcome, [])}

    # The logs of a scenario's own nodes begin with the name of its function. The others are shared.
    passed = functions("passed") - functions("failed")
    for directory in config.stash[KEPT_DIRECTORIES]:
        for log in sorted(directory.glob("*.log")):
            if log.stem.partition("-")[0] in passed:
                continue
            if lines := log.read_text(errors="replace").splitlines()[-LOG_LINES_SHOWN:]:
                terminalreporter.write_sep("-", f"the end of {log.name}")
                terminalreporter.write_line("\n".join(line[:300] for line in lines))
        terminalreporter.write_line(f"logs and data: {directory}")


class ScenarioItem(pytest.Item):
    world: World

    def __init__(self, *, scenario: Scenario[Any], **arguments: Any) -> None:
        super().__init__(**arguments)
        self.scenario = scenario
        for mark in scenario.marks:
            self.add_marker(mark)

    def runtest(self) -> None:
        self.scenario.run(self.world)

    def reportinfo(self) -> tuple[Path, int, str]:
        return self.path, 0, self.name


def run_suite(session: pytest.Session, suite: Suite[Any], items: list[ScenarioItem]) -> None:
    """Runs the items in a new world, whose directory is kept if one of them fails."""
    world = suite.world(Path(tempfile.mkdtemp(prefix=f"hark-{suite.name}-")))
    for item in items:
        item.world = world
    items_by_scenario = {it.scenario: it for it in items}

    def run_together(scenarios: Sequence[Scenario[Any]], at_once: int) -> None:
        for item, call in run_in_threads(session, [items_by_scenario[it] for it in scenarios], at_once):
            report(item, call)

    failures_before = session.testsfailed
    try:
        with processes.supervised():
            suite.run(world, list(items_by_scenario), run_together)
    finally:
        if session.testsfailed > failures_before:
            session.config.stash[KEPT_DIRECTORIES].append(world.directory)
        else:
            shutil.rmtree(world.directory, ignore_errors=True)


def run_in_threads(
    session: pytest.Session, items: list[ScenarioItem], at_once: int
) -> Iterator[tuple[ScenarioItem, pytest.CallInfo[None]]]:
    """Yields the outcome of each item when it ends. Starts no more items once `--maxfail` is reached."""
    outcomes = queue.SimpleQueue[tuple[ScenarioItem, pytest.CallInfo[None]]]()

    def start(item: ScenarioItem) -> None:
        in_background(lambda: outcomes.put((item, pytest.CallInfo.from_call(item.runtest, "call"))))

    waiting = deque(items)
    running = 0
    while True:
        while waiting and running < at_once and not session.shouldfail:
            start(waiting.popleft())
            running += 1
        if not running:
            return

        yield outcomes.get()
        running -= 1


def report(item: ScenarioItem, call: pytest.CallInfo[None]) -> None:
    """Passes an outcome to pytest's reporters. They are not thread-safe, so only the main thread calls this."""
    item.ihook.pytest_runtest_logstart(nodeid=item.nodeid, location=item.location)

    # The reporters expect all three phases of a test.
    setup = pytest.CallInfo.from_call(lambda: None, "setup")
    teardown = pytest.CallInfo.from_call(lambda: None, "teardown")
    for phase in setup, call, teardown:
        item.ihook.pytest_runtest_logreport(report=pytest.TestReport.from_item_and_call(item, phase))

    item.ihook.pytest_runtest_logfinish(nodeid=item.nodeid, location=item.location)
