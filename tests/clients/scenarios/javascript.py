"""Installation of the JavaScript client, the manual's examples, and the limits of browsers."""

import re
import shutil
from pathlib import Path

from tests.harktest.options import ROOT
from tests.harktest.processes import Command, run
from tests.harktest.waiting import expect
from tests.harktest.world import PASSWORD, USER

from .program import Program
from .scene import Scene, jobs, scenario

SOURCES = ROOT / "clients/js"
TOOLS = ROOT / "crates/doors/console/node_modules"
TYPED = """import { Hark, HarkError, type Job } from "hark-client";
const hark = new Hark();
for await (const message of await hark.subscribe("t")) message.cursor.length + message.data.length;
await hark.work("t", "q", (job: Job) => hark.transaction((tx) => tx.ack(job)));
// @ts-expect-error: there is no such code
export const isTypo = (error: HarkError) => error.code === "lease_lots";
"""


@scenario(drivers=["node"])
def the_rest_of_the_api_works(scene: Scene) -> None:
    topic = scene.topic(70)
    port = scene.cluster.nodes[0].address.rpartition(":")[2]
    Program(scene, ["node", ROOT / "tests/clients/drivers/js/details.js", topic, f"localhost:{port}"]).ends()
    [failed] = scene.open_jobs(f"{topic}.jobs", "failed")
    reason = failed["reason"].splitlines()[0]
    expect((failed["attempts"], reason), (1, "Reject: no address; caused by RangeError: empty"), "the rejected job")


@scenario(drivers=["node"])
def the_first_example_of_each_page_works(scene: Scene) -> None:
    project = new_project(scene)
    (project / "node_modules").mkdir()
    (project / "node_modules/hark-client").symlink_to(SOURCES)
    for page in ROOT / "docs/javascript.md", SOURCES / "README.md":
        run_example(scene, project, page)


@scenario(drivers=["node"])
def tls_works_with_a_private_authority(scene: Scene) -> None:
    port = scene.cluster.nodes[0].address.rpartition(":")[2]
    settings = [f"NODE_EXTRA_CA_CERTS={scene.world.certificates / 'ca.crt'}", f"HARK_SERVER=https://localhost:{port}"]
    settings += [f"HARK_USER={USER}", f"HARK_PASSWORD={PASSWORD}"]
    source = f"""const hark = new (await import("{SOURCES}/src/index.js")).Hark(), topic = "{scene.topic(prefix="private.")}";
const messages = await hark.subscribe(topic);
await hark.publish(topic, "secure");
for await (const message of messages) {{ console.log(message.text); break; }}"""
    program = Program(scene, [*settings, "node", "--input-type=module", "--eval", source])
    expect(program.ends().lines, ["secure"], "the output")


@scenario(drivers=["node"], slow=True)
def the_client_installs_from_a_package_and_from_git(scene: Scene) -> None:
    outside = new_project(scene)
    npm: Command = ["npm", "--offline", "--no-audit", "--no-fund", "--no-update-notifier", "--cache", outside / "cache"]
    run([*npm, "pack", "--pack-destination", outside, SOURCES])
    shutil.copytree(SOURCES, outside / "repository/clients/js")
    shutil.copy(ROOT / "package.json", outside / "repository")
    git: Command = ["git", "-C", outside / "repository", "-c", "user.name=test", "-c", "user.email=test@example.com"]
    for arguments in "init --quiet", "add .", "commit --quiet --no-gpg-sign --message=client":
        run([*git, *arguments.split()])
    for source in next(outside.glob("*.tgz")), f"git+file://{outside}/repository":
        project = new_project(scene)
        run([*npm, "--prefix", project, "install", source])
        run_example(scene, project, SOURCES / "README.md")
        (project / "typed.ts").write_text(TYPED)
        # The declarations must work without the types of browsers.
        options = ["--strict", "--noEmit", "--module", "nodenext", "--target", "es2022", "--lib", "es2022", "--types", "node"]
        run([TOOLS / ".bin/tsc", *options, "--typeRoots", TOOLS / "@types", project / "typed.ts"])
        (project / "typed.cts").write_text(
            'import { Hark } from "hark-client";\nnew Hark().last("t").then((it) => it?.json<number>());'
        )
        run([TOOLS / ".bin/tsc", "--strict", "--noEmit", "--module", "node16", "--target", "es2022", project / "typed.cts"])


@scenario(drivers=["chromium"], also=["chromium"])
def many_readers_do_not_block_a_publish(scene: Scene) -> None:
    topic = scene.topic(prefix="private.")
    # The browser counts the connections to the relay apart from those of other scenarios.
    relay, _ = scene.relay("lose", "/none")
    with_token = {"servers": relay.address, "token": scene.cluster.nodes[0].token}
    # A WebSocket cannot send a password.
    with_password = {"servers": relay.address, "user": USER, "password": PASSWORD}
    readers = [scene.subscribe(topic, client) for client in (with_token, with_password) for _ in range(7)]
    readers += [scene.start("work", with_token, topic=topic, queue=scene.name()) for _ in range(3)]
    scene.start("publish", with_token, topic=topic, messages=[{"json": it} for it in jobs(2)]).done()
    for reader in readers:
        reader.wait("message", 2)
        expect(reader.texts(), ['{"n":0}', '{"n":1}'], "the messages")


@scenario(drivers=["chromium"])
def a_refused_origin_is_named(scene: Scene) -> None:
    strict = scene.node("--allow-origin", "https://app.example")
    scene.start("last", {"servers": strict.address}, topic="news").fails("AuthError", "cross_origin")


def new_project(scene: Scene) -> Path:
    project = scene.world.directory / scene.name()
    project.mkdir()
    (project / "package.json").write_text('{"type":"module"}')
    return project


def run_example(scene: Scene, project: Path, page: Path) -> None:
    (project / "example.js").write_text(re.findall(r"```js\n(.*?)```", page.read_text(), re.DOTALL)[0])
    expect(Program(scene, ["node", project / "example.js"]).ends().lines, ["{ hello: 'world' }"], f"the output of {page.name}")
