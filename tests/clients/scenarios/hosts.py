"""The clients in the servers, test runners and libraries that applications use. The programs are in `../hosts`."""

import shutil
import signal
import sys
from pathlib import Path

from tests.harktest.http import request
from tests.harktest.options import ROOT
from tests.harktest.ports import free_address
from tests.harktest.processes import Command
from tests.harktest.waiting import eventually, expect

from .program import Program
from .scene import Scene, numbers, scenario

HOSTS = ROOT / "tests/clients/hosts"


@scenario(drivers=["python"])
def gunicorn_loses_nothing(scene: Scene) -> None:
    for options in [], ["--preload"], ["--preload", "--worker-class=gevent"], ["--worker-class=gevent"]:
        topic, address = scene.topic(), free_address()
        # Each worker is replaced right after its fifth message.
        settings = ["--bind", address, "--workers=2", "--max-requests=5", "--no-control-socket", *options]
        server = start(scene, topic, [sys.executable, "-m", "gunicorn", *settings, "wsgi"])
        send_numbers(address, 12)

        server.process.send_signal(signal.SIGTERM)
        server.ends()
        texts = [it["message"] for it in scene.records(topic)]
        expect(sorted({it for it in texts if it != "imported"}), sorted(numbers(12)), f"the messages with {options}")
        if "--preload" in options:
            expect(texts.count("imported"), 1, "the copies of the parent's message")


@scenario(drivers=["python"])
def uvicorn_loses_nothing(scene: Scene) -> None:
    topic, address = scene.topic(), free_address()
    server = start(scene, topic, [sys.executable, "-m", "uvicorn", "--port", address.partition(":")[2], "asgi:application"])
    send_numbers(address, 12)
    scene.cluster.wait_for_members(topic, 1, 1)

    server.process.send_signal(signal.SIGTERM)
    server.ends(-signal.SIGTERM)
    scene.expect_stored(topic, numbers(12))
    expect(scene.cluster.group(topic)["members"], [], "the members")


@scenario(drivers=["python"])
def one_client_serves_many_event_loops(scene: Scene) -> None:
    topic = scene.topic()
    settings = ["--config-file=/dev/null", "--noconftest", "-p", "no:cacheprovider", "-W", "error::ResourceWarning"]
    start(scene, topic, [sys.executable, "-m", "pytest", *settings, "loops.py"]).ends()
    scene.expect_stored(topic, ["a", "b", "c1", "c2", "d1", "d2", "e"])


@scenario(drivers=["python"])
def every_process_flushes_at_its_exit(scene: Scene) -> None:
    for method in "fork", "spawn":
        topic = scene.topic()
        start(scene, topic, [sys.executable, "exits.py", method]).ends(1)
        scene.expect_stored(topic, ["before", "pool 0", "pool 1", "pool 2", "terminated", "after", "at exit"])


@scenario(drivers=["python"])
def proxies_work(scene: Scene) -> None:
    port = scene.cluster.nodes[0].address.rpartition(":")[2]
    start(scene, scene.topic(), [sys.executable, "proxies.py", port, scene.world.certificates / "ca.crt"]).ends()


@scenario(drivers=["python"])
def a_trace_continues_in_python(scene: Scene) -> None:
    start(scene, scene.topic(), [sys.executable, "tracing.py"]).ends()


@scenario(drivers=["node"])
def a_trace_continues_in_javascript(scene: Scene) -> None:
    start(scene, scene.topic(), ["node", "tracing.mjs"]).ends()


@scenario(drivers=["node"])
def jest_loads_the_client(scene: Scene) -> None:
    project = scene.world.directory / scene.name()
    shutil.copytree(ROOT / "clients/js", project / "node_modules/hark-client")
    shutil.copy(HOSTS / "client.test.cjs", project / "client.test.js")
    (project / "package.json").write_text("{}")
    jest: Command = ["node", HOSTS / "node_modules/jest/bin/jest.js", f"--cacheDirectory={project / 'cache'}"]
    start(scene, scene.topic(), jest, project).ends()


@scenario(drivers=["node"])
def node_reports_the_messages_that_an_exit_loses(scene: Scene) -> None:
    topic = scene.topic()
    source = f"""const {{ Hark }} = require("{ROOT / "clients/js"}");
const producer = new Hark(undefined, {{ onError: (error) => console.log(error.code) }}).producer("{topic}");
producer.send(process.argv[1]).then(() => process.argv[1] === "lost" && process.exit());"""
    for text, output in ("stored", []), ("lost", ["producer_closed"]):
        expect(Program(scene, ["node", "--eval", source, text]).ends().lines, output, "the errors")
    scene.expect_stored(topic, ["stored"])


def start(scene: Scene, topic: str, command: Command, directory: Path = HOSTS) -> Program:
    settings = [f"TOPIC={topic}", f"PYTHONPATH={ROOT / 'clients/python'}", "PYTHONDONTWRITEBYTECODE=1"]
    return Program(scene, [*settings, *command], directory)


def send_numbers(address: str, count: int) -> None:
    for text in numbers(count):
        eventually(lambda: request(address, f"/{text}"))  # noqa: B023 - called at once
