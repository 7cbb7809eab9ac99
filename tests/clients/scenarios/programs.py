"""Whole programs in Python: installation, the manual's examples, signals and forks."""

import re
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import processes
from driver import PYTHON
from processes import ROOT, Command, run
from scene import Scene, jobs, numbers, scenario
from waiting import DEADLINE, expect, until

ONCE = ["python"]
SOURCES = ROOT / "clients/python"
# The dependencies come from the checker's environment, so that no test needs a registry.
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


@scenario("killed", drivers=ONCE)
def five_lines_lose_nothing(scene: Scene) -> None:
    python = install(scene, SOURCES)
    subscriber = Program(scene, SUBSCRIBER, python)
    subscriber.wait_for("ready")
    publisher = Program(scene, PUBLISHER, python)
    subscriber.wait_for("0")
    scene.expect_outage()
    # The first publisher may end while other scenarios prepare.
    again = Program(scene, PUBLISHER.replace("range(60)", "range(60, 120)"), python)
    expect((publisher.status(), again.status()), (0, 0), "the publishers' status")
    until("all numbers have arrived", lambda: set(subscriber.lines()) >= set(numbers(120)))
    expect(sorted(filter(str.isdigit, subscriber.lines())), sorted(numbers(120)), "the numbers")


@scenario("programs", drivers=ONCE, slow=True)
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
        Program(scene, check, install(scene, source)).succeeds()


@scenario("programs", drivers=ONCE)
def the_first_example_of_each_page_works(scene: Scene) -> None:
    pages = ROOT / "docs/python.md", SOURCES / "README.md"
    source = "".join(re.findall(r"```python\n(.*?)```", page.read_text(), re.DOTALL)[0] for page in pages)
    expect(Program(scene, source).succeeds().lines()[-2:], ["{'hello': 'world'}"] * 2, "the output")


@scenario("programs", drivers=ONCE)
def ctrl_c_gives_a_job_back(scene: Scene) -> None:
    topic, queue = scene.topic(), scene.name()
    scene.fill(topic, jobs(1))
    source = f"""import hark, signal, time
signal.signal(signal.SIGINT, signal.default_int_handler)
hark.Hark().work({topic!r}, {queue!r}, lambda job: (print("busy", flush=True), time.sleep(600)), lease=600)"""
    worker = Program(scene, source)
    worker.wait_for("busy")
    worker.process.send_signal(signal.SIGINT)
    expect(worker.status(), -signal.SIGINT, "the status")
    expect([it["attempts"] for it in scene.open_jobs(queue, "ready")], [0], "the attempts of the ready jobs")


@scenario("programs", drivers=ONCE)
def the_rest_of_the_api_works(scene: Scene) -> None:
    scene.mode = "gossip"
    port = scene.cluster.nodes[0].address.rpartition(":")[2]
    source = Path(__file__).parents[1].joinpath("drivers/python/details.py").read_text()
    Program(scene, source, PYTHON, scene.topic(), f"localhost:{port}", scene.world.certificates / "ca.crt").succeeds()


def install(scene: Scene, source: str | Path) -> Command:
    """Returns a command that runs Python with the installed client."""
    directory = scene.world.directory / scene.name()
    run([sys.executable, "-m", "pip", "install", *OFFLINE, "--target", directory, source])
    return ["env", f"PYTHONPATH={directory}", sys.executable]


class Program:
    process: "subprocess.Popen[str]"

    def __init__(self, scene: Scene, source: str, python: Command = PYTHON, *arguments: str | Path) -> None:
        self._log = scene.world.directory / f"{scene.name()}.log"
        self.process = processes.start(["env", f"HARK_SERVER={scene.servers}", *python, "-c", source, *arguments], self._log)
        scene.callback(processes.kill, self.process)

    def lines(self) -> list[str]:
        return self._log.read_text().splitlines()

    def wait_for(self, line: str) -> None:
        until(f"the program prints {line}", lambda: line in self.lines() or self.process.poll() is not None)
        expect(line in self.lines(), True, f"{line} is in {self.lines()}")

    def status(self) -> int:
        return self.process.wait(DEADLINE)

    def succeeds(self) -> "Program":
        expect(self.status(), 0, f"the status after {self.lines()[-8:]}")
        return self
