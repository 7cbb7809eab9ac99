"""The programs in examples/, with the commands of docs/applications.md. Each language has a node of its own."""

import shutil

from tests.harktest.http import request
from tests.harktest.options import ROOT
from tests.harktest.ports import free_address
from tests.harktest.waiting import NotYet, expect, until

from .driver import PYTHON
from .program import Program
from .scene import Scene, scenario


class Recipes:
    def __init__(self, scene: Scene, language: str) -> None:
        self._scene = scene
        self._directory = scene.world.directory / f"recipes-{language}"
        self._is_python = language == "python"
        shutil.copytree(ROOT / "examples" / language, self._directory)
        modules = self._directory / "node_modules"
        modules.mkdir()
        (modules / "hark-client").symlink_to(ROOT / "clients/js")
        (modules / "standardwebhooks").symlink_to(ROOT / "crates/doors/console/node_modules/standardwebhooks")
        self.node = scene.node()
        scene.servers = self.node.address

    def hark(self, arguments: str) -> None:
        Program(self._scene, [self.node.program, *arguments.split()], self._directory).ends()

    def start(self, name: str, *arguments: str) -> Program:
        program = [*PYTHON, f"{name}.py"] if self._is_python else ["node", f"{name}.mjs"]
        return Program(self._scene, [*program, *arguments], self._directory)


@scenario(drivers=["python"])
def all_work_in_python(scene: Scene) -> None:
    run_all(Recipes(scene, "python"))


@scenario(drivers=["node"])
def all_work_in_javascript(scene: Scene) -> None:
    run_all(Recipes(scene, "js"))


def run_all(recipes: Recipes) -> None:
    for recipe in worker, chat, request_and_reply, webhook, counter, account, lock:
        recipe(recipes)


def chat(recipes: Recipes) -> None:
    ann = recipes.start("chat", "lobby", "ann")
    ann.send("hello")
    ann.prints("ann: hello")
    request(recipes.node.address, "/publish", {"topic": "chat", "key": "kitchen", "message": "for another room"})
    bob = recipes.start("chat", "lobby", "bob")
    bob.prints("ann: hello")
    bob.send("hi")
    for it in ann, bob:
        it.prints("bob: hi")
        it.ends()


def worker(recipes: Recipes) -> None:
    recipes.hark("pub mail {}")
    recipes.hark('pub mail {"to":"Ann"}')
    recipes.start("worker").prints("sent to ann")

    def offsets_to_retry() -> list[int]:
        return [it["offset"] for it in recipes.node.get("/admin/groups/senders/messages?state=waiting")["messages"]]

    until("the job without a recipient awaits its retry", lambda: offsets_to_retry() == [0])


def request_and_reply(recipes: Recipes) -> None:
    for topic in "upper", "upper.replies":
        recipes.hark(f"topic create {topic} --retention 1h")
    recipes.start("reply")
    for text, caller in [(it, recipes.start("ask", it)) for it in ("one", "two")]:
        caller.prints(text.upper())
        caller.ends()


def webhook(recipes: Recipes) -> None:
    address = free_address()
    recipes.hark("key webhook")
    receiver = recipes.start("webhook", address.rpartition(":")[2])

    def refuses_unsigned() -> bool:
        try:
            request(address, "/", {"id": 0})
        except NotYet as error:
            return ": 401 " in str(error)
        return False

    until("the receiver refuses an unsigned request", refuses_unsigned)
    recipes.hark('pub orders {"id":1}')
    recipes.hark(f"sub orders --queue shop --post http://{address} --webhook-secret-file webhook.secret --count 1")
    receiver.prints("order 1")


def counter(recipes: Recipes) -> None:
    recipes.hark("topic create counters --cleanup compact")
    programs = [recipes.start("counter", "visits") for _ in range(4)]
    expect(sorted(it.ends().lines[0] for it in programs), ["1", "2", "3", "4"], "the counts")


def account(recipes: Recipes) -> None:
    recipes.hark("topic create accounts")
    recipes.start("account", "ann", "100").prints("the balance is 100")
    withdrawals = [recipes.start("account", "ann", "-60") for _ in range(3)]
    outcomes = sorted(it.ends().lines[0] for it in withdrawals)
    expect(outcomes, ["refused: the balance is 39"] * 2 + ["the balance is 39"], "the outcomes")


def lock(recipes: Recipes) -> None:
    for topic in "locks", "documents":
        recipes.hark(f"topic create {topic} --cleanup compact")
    stalled = recipes.start("lock", "report", "0.2")
    stalled.prints("locked with token 1")
    holder = recipes.start("lock", "report", "600")
    holder.prints("locked with token 2")
    waiting = recipes.start("lock", "report", "600")

    for program, outcome in (holder, "saved"), (stalled, "fenced"):
        program.send(f"the text that is {outcome}")
        program.prints(outcome)
        program.ends()
    waiting.prints("locked with token 3")
