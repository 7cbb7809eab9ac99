"""Checks that the plugin reports what the scenarios do, since all other suites rely on that."""

import re
import subprocess
import sys
from pathlib import Path

from .options import ROOT

SCENARIOS = """
import threading

import pytest

from tests.harktest.suite import Suite
from tests.harktest.waiting import expect
from tests.harktest.world import World

pair = threading.Barrier(2, timeout=120)

def meets_its_twin(world):
    pair.wait()

def fails(world):
    (world.directory / "node.log").write_text("last words")
    expect(1, 2, "the answer")

def skips(world):
    world.once("shared", lambda: pytest.skip("no tool"))

suite = Suite("example", World, at_once=2)
suite.add(meets_its_twin, meets_its_twin, "a")
suite.add(meets_its_twin, meets_its_twin, "b")
suite.add(fails, fails)
suite.add(skips, skips)
suite.add(skips, skips, "again", marks=["slow"])
"""


def run_pytest(directory: Path, *options: str) -> subprocess.CompletedProcess[str]:
    (directory / "scenarios.py").write_text(SCENARIOS)
    pytest = [sys.executable, "-m", "pytest", f"--config-file={ROOT}/pytest.ini", f"--rootdir={directory}"]
    return subprocess.run(
        [*pytest, directory, *options], env={"TMPDIR": str(directory)}, capture_output=True, text=True, check=False
    )


def test_each_scenario_has_its_own_result(tmp_path: Path) -> None:
    ran = run_pytest(tmp_path)

    results = dict(re.findall(r"::(\S+) (PASSED|FAILED|SKIPPED)", ran.stdout))
    assert results == {"meets_its_twin[a]": "PASSED", "meets_its_twin[b]": "PASSED", "fails": "FAILED", "skips": "SKIPPED"}
    assert ran.returncode == 1
    assert "the answer: expected 2, got 1" in ran.stdout
    assert "last words" in ran.stdout
    assert len(list(tmp_path.glob("hark-example-*"))) == 1


def test_a_run_without_failures_leaves_no_directory(tmp_path: Path) -> None:
    ran = run_pytest(tmp_path, "-k", "twin")

    assert ran.returncode == 0, ran.stdout
    assert list(tmp_path.glob("hark-example-*")) == []


def test_no_scenario_starts_after_too_many_failures(tmp_path: Path) -> None:
    ran = run_pytest(tmp_path, "-k", "not twin", "--jobs=1", "--maxfail=1")

    assert ran.returncode == 1
    assert "SKIPPED" not in ran.stdout
