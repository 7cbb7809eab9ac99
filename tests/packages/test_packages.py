"""Installs the wheel and the npm package of `deploy/package`, and uses them as docs/testing.md describes."""

import os
import re
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.harktest.options import OPTIONS, ROOT
from tests.harktest.processes import ENVIRONMENT, Command, run
from tests.harktest.waiting import NotYet, until

MANUAL = (ROOT / "docs/testing.md").read_text()

ALL_DOORS = """
import json, urllib.request
import confluent_kafka, paho.mqtt.publish, pytest

def last(node, topic):
    return json.load(urllib.request.urlopen(f"{node.url}/topics/{topic}/last"))

def test_kafka_and_mqtt(hark_node):
    producer = confluent_kafka.Producer({"bootstrap.servers": hark_node.kafka})
    producer.produce("orders", b"by Kafka")
    assert producer.flush(120) == 0
    host, port = hark_node.mqtt.split(":")
    paho.mqtt.publish.single("plant/door", "by MQTT", qos=1, hostname=host, port=int(port))
    assert "by Kafka" in str(last(hark_node, "orders")) and "by MQTT" in str(last(hark_node, "mqtt"))

@pytest.mark.parametrize("hark_options", [["--node-name", "north"]])
def test_each_node_is_new_and_gets_the_options(hark_node):
    assert "north" in urllib.request.urlopen(f"{hark_node.url}/status").read().decode()
    with pytest.raises(urllib.error.HTTPError, match="404"):
        last(hark_node, "orders")
"""
FAILING = """
import time, urllib.request, pytest

@pytest.mark.parametrize("hark_options", [["--log-level", "info"]])
def test_fails(hark_node):
    urllib.request.urlopen(f"{hark_node.url}/publish", b'{"topic": "late", "message": 1}')
    while "late" not in hark_node.messages():
        time.sleep(0.01)
    pytest.fail()
"""
PYTHON_START = "import sys, hark_server; node = hark_server.Node(*sys.argv[1:]); print(node.url, flush=True); sys.stdin.read()"
PYTHON_FORKS = """
import os, sys, urllib.request, hark_server

with hark_server.Node() as node:
    if os.fork() == 0:
        sys.exit()
    os.wait()
    urllib.request.urlopen(f"{node.url}/healthz")

    # This child outlives the application, which does not stop its node.
    if os.fork() == 0:
        print("forked", flush=True)
        sys.stdin.read()
    os._exit(0)
"""
NODE_START = """const node = await (await import("hark-server")).startNode(process.argv.slice(1));
console.log(node.url);
process.stdin.resume();"""
NODE_MESSAGES = """const node = await (await import("hark-server")).startNode(["--log-level", "info"]);
await fetch(`${node.url}/publish`, { method: "POST", body: '{"topic": "late", "message": 1}' });
while (!node.messages().includes("late")) await new Promise((resolve) => setTimeout(resolve, 10));
await node.stop();
console.log(node.messages());"""


@pytest.fixture
def home() -> Iterator[Path]:
    """A directory for the application. Its nodes keep their data in `tmp`. Matrix builds have paths with `=`."""
    with tempfile.TemporaryDirectory(prefix="hark packages os=linux ") as directory:
        Path(directory, "tmp").mkdir()
        yield Path(directory)


def test_the_wheel(home: Path) -> None:
    wheel = package("wheel", home)
    run([sys.executable, "-m", "venv", "--without-pip", home / "venv"])
    python = home / "venv/bin/python"
    run([sys.executable, "-m", "pip", "--python", python, "install", "--no-index", "--no-compile", wheel])

    check_program(home / "venv/bin/hark", [*in_home(home), python, "-c", PYTHON_START])
    check_clean_up(home, [python, "-c", PYTHON_START])
    check_forks(home, python)
    check_target_directory(home, wheel)

    # The libraries come from the tests' environment, so that no registry is needed.
    [installed] = home.glob("venv/lib/*/site-packages")
    (home / "test_manual.py").write_text(example("python"))
    (home / "test_doors.py").write_text(ALL_DOORS)
    run_tests = [*in_home(home, f"PYTHONPATH={installed}:{ROOT / 'clients/python'}"), sys.executable, "-m", "pytest"]
    assert "3 passed" in run(run_tests)

    (home / "failing.py").write_text(FAILING)
    with pytest.raises(NotYet, match="(?s)Captured stderr.*topic late was created"):
        run([*run_tests, "failing.py"])
    assert not leftovers(home)


def test_the_npm_package(home: Path) -> None:
    options: Command = ["--offline", "--no-audit", "--no-fund", "--no-update-notifier", "--cache", home / "cache"]
    run(["npm", *options, "--prefix", home, "install", package("npm", home), ROOT / "clients/js"])

    start = ["node", "--input-type=module", "--eval", NODE_START, "--"]
    check_program(home / "node_modules/.bin/hark", [*in_home(home), *start])
    check_clean_up(home, start)
    with pytest.raises(NotYet, match="TypeError: .* array"):
        run([*in_home(home), "node", "--eval", 'require("hark-server").startNode("--retention", "1h")'])
    assert "late" in run([*in_home(home), "node", "--input-type=module", "--eval", NODE_MESSAGES])

    (home / "manual.test.mjs").write_text(example("js"))
    assert "# pass 1" in run([*in_home(home), "node", "--test", "--test-reporter=tap", "manual.test.mjs"])
    assert not leftovers(home)


def check_program(hark: Path, start: Command) -> None:
    with subprocess.Popen(start, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, env=ENVIRONMENT) as application:
        assert application.stdout
        server = f"--server={application.stdout.readline().strip()}"
        run([hark, server, "pub", "news", "hello"])
        assert run([hark, server, "sub", "news", "--from=earliest", "--count=1"]) == "hello\n"


def check_clean_up(home: Path, start: Command) -> None:
    """Checks that nothing is left of a node that fails to start, or whose application ends without stopping it."""
    command = [*in_home(home), *start]
    with pytest.raises(NotYet, match="(?s)did not start.*'soon' is not a duration"):
        run([*command, "--retention=soon"])

    assert run(command).startswith("http://127.0.0.1:")
    until("the forgotten node is gone", lambda: not leftovers(home))

    pipe = subprocess.PIPE
    with subprocess.Popen(command, stdin=pipe, stdout=pipe, env=ENVIRONMENT, process_group=0) as application:
        assert application.stdout and application.stdout.readline()
        assert len(leftovers(home)) == 2
        os.killpg(application.pid, signal.SIGKILL)
    until("the node of the killed application is gone", lambda: not leftovers(home))


def check_forks(home: Path, python: Path) -> None:
    """Checks that a forked process neither stops the application's node nor keeps it alive."""
    pipe = subprocess.PIPE
    command = [*in_home(home), python, "-c", PYTHON_FORKS]
    with subprocess.Popen(command, stdin=pipe, stdout=pipe, env=ENVIRONMENT) as application:
        assert application.stdout and application.stdout.readline() == b"forked\n"
        until("the node has ended with the parent", lambda: not leftovers(home))


def check_target_directory(home: Path, wheel: str) -> None:
    """Checks that `pip install --target` uses its own program, although the recorded path leads to that of the venv."""
    target = home / "venv/opt/libraries"
    run([sys.executable, "-m", "pip", "install", "--no-index", "--no-compile", "--target", target, wheel])

    found = run(["env", f"--chdir={target}", sys.executable, "-c", "import hark_server; print(hark_server.program())"])
    assert Path(found.strip()).samefile(target / "bin/hark")


def package(kind: str, home: Path) -> str:
    variables = [f"HARK_PACKAGES={kind}", f"HARK_LICENSES={ROOT / 'LICENSE'}"]
    return run(["env", *variables, ROOT / "deploy/package", OPTIONS.hark, home / "dist"]).strip()


def in_home(home: Path, *variables: str) -> Command:
    """Returns the start of a command, with a developer's setting that would keep a node from starting."""
    # `env` would read a program's path with `=` as a variable. The shell runs it, with none of the system's tools in PATH.
    shell = ["sh", "-c", 'program=$(command -v "$0"); PATH=/nowhere exec "$program" "$@"']
    return ["env", f"--chdir={home}", f"TMPDIR={home / 'tmp'}", "HARK_STORE=none", *variables, *shell]


def example(language: str) -> str:
    return str(re.findall(rf"```{language}\n(.*?)```", MANUAL, re.DOTALL)[0])


def leftovers(home: Path) -> list[Path]:
    """Returns the data directories and the processes of the application's nodes."""
    found = list(home.glob("tmp/hark-test-*"))
    for path in Path("/proc").glob("[0-9]*/environ"):
        try:
            if f"HARK_DATA={home}/tmp/".encode() in path.read_bytes():
                found.append(path.parent)
        except OSError:
            # The process has ended, or belongs to another user.
            continue
    return found
