"""Whole programs in Python: installation, the manual's examples, signals and forks."""

import re
import shutil
import signal
import sys
from pathlib import Path

from tests.harktest.options import ROOT
from tests.harktest.processes import Command, run
from tests.harktest.waiting import expect, until

from .driver import PYTHON
from .program import Program
from .scene import Scene, jobs, numbers, scenario
from .suite import Stage

ONCE = ["python"]
SOURCES = ROOT / "clients/python"
# The dependencies come from the tests' environment, so that no test needs a registry.
OFFLINE = ["--quiet", "--no-index", "--no-deps", "--no-build-isolation", "--no-compile", "--disable-pip-version-check"]

PUBLISHER = """import time
from hark import Hark
hark = Hark()
for n in range(60):
    hark.publish("numbers", n); time.sleep(0.03)
"""
SUBSCRIBER = """from hark import Hark
messages = Hark().subscribe("numbers")
print("ready", flush=True)
for message in messages:
    print(message.text, flush=True)
"""


@scenario(drivers=ONCE, stage=Stage.KILLED)
def five_lines_lose_nothing(scene: Scene) -> None:
    python = install(scene, SOURCES)
    subscriber = start(scene, SUBSCRIBER, python)
    subscriber.prints("ready")
    publisher = start(scene, PUBLISHER, python)
    until("a number has arrived", lambda: subscriber.lines[1:])
    scene.expect_outage()
    # The first publisher may end while other scenarios prepare.
    again = start(scene, PUBLISHER.replace("range(60)", "range(60, 120)"), python)
    publisher.ends()
    again.ends()
    until("all numbers have arrived", lambda: set(subscriber.lines) >= set(numbers(120)))
    expect(sorted(filter(str.isdigit, subscriber.lines)), sorted(numbers(120)), "the numbers")


@scenario(drivers=ONCE, slow=True)
def the_client_installs_from_a_wheel_and_from_git(scene: Scene) -> None:
    outside = scene.world.directory / scene.name()
    run([sys.executable, "-m", "pip", "wheel", *OFFLINE[:4], "--wheel-dir", outside, SOURCES])
    shutil.copytree(SOURCES, outside / "repository/clients/python")
    git: Command = ["git", "-C", outside / "repository", "-c", "user.name=test", "-c", "user.email=test@example.com"]
    for arguments in "init --quiet", "add .", "commit --quiet --no-gpg-sign --message=client":
        run([*git, *arguments.split()])
    check = f"""import hark, pathlib
assert pathlib.Path(hark.__file__).with_name("py.typed").exists() and {str(ROOT)!r} not in hark.__file__
hark.Hark().publish({scene.topic()!r}, "installed")"""
    for source in next(outside.glob("*.whl")), f"git+file://{outside}/repository#subdirectory=clients/python":
        start(scene, check, install(scene, source)).ends()


@scenario(drivers=ONCE)
def the_first_example_of_each_page_works(scene: Scene) -> None:
    pages = ROOT / "docs/python.md", SOURCES / "README.md"
    source = "".join(re.findall(r"```python\n(.*?)```", page.read_text(), re.DOTALL)[0] for page in pages)
    expect(start(scene, source).ends().lines[-2:], ["{'hello': 'world'}"] * 2, "the output")


@scenario(drivers=ONCE)
def the_client_and_generated_grpc_code_share_a_program(scene: Scene) -> None:
    topic = scene.topic()
    source = f"""import grpc, hark
pb, services = grpc.protos_and_services("hark/v1/hark.proto")
stub = services.HarkStub(grpc.insecure_channel({scene.cluster.nodes[0].address!r}))
messages = hark.Hark().subscribe({topic!r})
stub.Publish(pb.PublishRequest(topic={topic!r}, message=b"both"))
print(next(messages).text)"""
    start(scene, source, ["env", f"PYTHONPATH={ROOT / 'proto'}:{SOURCES}", sys.executable]).ends().prints("both")


@scenario(drivers=ONCE)
def ctrl_c_gives_a_job_back(scene: Scene) -> None:
    topic, queue = scene.topic(), scene.name()
    scene.fill(topic, jobs(1))
    source = f"""import hark, signal, time
signal.signal(signal.SIGINT, signal.default_int_handler)
hark.Hark().work({topic!r}, {queue!r}, lambda job: (print("busy", flush=True), time.sleep(600)), lease=600)"""
    worker = start(scene, source)
    worker.prints("busy")
    worker.process.send_signal(signal.SIGINT)
    worker.ends(-signal.SIGINT)
    expect([it["attempts"] for it in scene.open_jobs(queue, "ready")], [0], "the attempts of the ready jobs")


@scenario(drivers=ONCE)
def the_rest_of_the_api_works(scene: Scene) -> None:
    scene.mode = "gossip"
    port = scene.cluster.nodes[0].address.rpartition(":")[2]
    source = Path(__file__).parents[1].joinpath("drivers/python/details.py").read_text()
    start(scene, source, PYTHON, scene.topic(), f"localhost:{port}", scene.world.certificates / "ca.crt").ends()


def install(scene: Scene, source: str | Path) -> Command:
    """Returns a command that runs Python with the installed client."""
    directory = scene.world.directory / scene.name()
    run([sys.executable, "-m", "pip", "install", *OFFLINE, "--target", directory, source])
    return ["env", f"PYTHONPATH={directory}", sys.executable]


def start(scene: Scene, source: str, python: Command = PYTHON, *arguments: str | Path) -> Program:
    return Program(scene, [*python, "-c", source, *arguments])
