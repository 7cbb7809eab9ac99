"""Tests logins with JSON Web Tokens against a Hark program. See ../README.md."""

import argparse
import importlib
import shutil
import signal
import sys
import tempfile
import time
import traceback
from fnmatch import fnmatch
from functools import partial
from pathlib import Path

import processes
import waiting


def main() -> int:
    parser = argparse.ArgumentParser(prog="checker", description=__doc__)
    parser.add_argument("program", type=Path, help="the hark program under test")
    parser.add_argument("pattern", nargs="?", default="*", help="run only matching scenarios, as in 'tokens/*'")
    parser.add_argument("--slow", action="store_true", help="run the slow scenarios instead of the quick ones")
    parser.add_argument("--deadline", type=int, default=waiting.DEADLINE, metavar="SECONDS", help="the timeout of each wait")
    arguments = parser.parse_args()
    waiting.DEADLINE = arguments.deadline

    for module in "kafka_clients", "doors", "tokens":
        importlib.import_module(module)
    from scene import SCENARIOS, Scene
    from world import in_background

    names = [name for name in SCENARIOS if fnmatch(name, arguments.pattern) and ("/slow_" in name) == arguments.slow]
    if not names:
        parser.error("no scenario matches")
    directory = Path(tempfile.mkdtemp(prefix="hark-jwt-"))

    def passes(name: str) -> bool:
        started, failure = time.monotonic(), ""
        try:
            (directory / name).mkdir(parents=True)
            SCENARIOS[name](Scene(arguments.program.resolve(), directory / name))
        except Exception:  # noqa: BLE001 - the other scenarios continue
            failure = traceback.format_exc()
        print(f"{'FAILED' if failure else 'ok':7} {name:70} {time.monotonic() - started:5.1f} s\n{failure}", end="", flush=True)
        return not failure

    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        outcomes = [it.result() for it in [in_background(partial(passes, name)) for name in names]]
    finally:
        processes.kill_all()
    if not all(outcomes):
        print(f"logs and data: {directory}")
        return 1
    shutil.rmtree(directory)
    return 0


sys.exit(main())
