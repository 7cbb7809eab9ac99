"""Names with colons, and a fleet that logs in at once."""

import base64
import json
import select
import subprocess
from http.client import HTTPConnection
from typing import Any
from urllib.parse import quote

from tests.harktest.mqtt import packets
from tests.harktest.mqtt.packets import Will
from tests.harktest.options import OPTIONS
from tests.harktest.processes import ENVIRONMENT, run
from tests.harktest.waiting import Failure, NotYet, expect

from .imports import GROUP, import_files, login, password_line, secure
from .scene import Scene, scenario

MAC = "aa:bb:cc:00:11:22"


def with_basic(address: str, target: str, user: str, password: str) -> Any:
    connection = HTTPConnection(address, timeout=OPTIONS.deadline)
    connection.request(
        "GET", target, headers={"authorization": "Basic " + base64.b64encode(f"{user}:{password}".encode()).decode()}
    )
    answer = json.load(connection.getresponse())
    connection.close()
    return answer


@scenario(GROUP)
def a_name_with_colons_works_through_every_door(scene: Scene) -> None:
    hark = scene.own_node()
    secure(hark)
    for user in MAC, "aa", "/:guest":
        hark.hark("user", "add", user, "--password-file=-", text=login(user)["password"])
    hark.hark("acl", "allow", MAC, "read,write", "mqtt")
    hark.hark("acl", "allow", "*", "read,write", "--mqtt", "devices/{user}/#")
    for user in MAC, "aa", "/:guest":
        expect(with_basic(hark.address, "/whoami", **login(user))["user"], user, "the user of HTTP Basic")
    expect("user" in with_basic(hark.address, "/whoami", MAC, "wrong"), False, "a user after a wrong password")

    watcher = scene.connect(**login(MAC)).subscribe(f"devices/{MAC}/#")
    scene.connect(will=Will(f"devices/{MAC}/state"), **login(MAC)).drop()
    watcher.expect_next("gone")
    for mechanism in "PLAIN", "SCRAM-SHA-512":
        sasl = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": mechanism, "sasl.username": MAC}
        options = [f"-X{name}={value}" for name, value in (sasl | {"sasl.password": login(MAC)["password"]}).items()]
        run(["kcat", "-b", hark.address, *options, "-P", "-t", "mqtt", "-k", f"devices/{MAC}/kafka"], mechanism)
        watcher.expect_next(mechanism)
    command = [
        str(hark.node.program),
        "--server",
        hark.address,
        "--user",
        MAC,
        "pub",
        "mqtt",
        "hark",
        "--key",
        f"devices/{MAC}/a",
    ]
    subprocess.run(command, env=ENVIRONMENT | {"HARK_PASSWORD": login(MAC)["password"]}, capture_output=True, check=True)
    watcher.expect_next("hark")
    token = hark.hark("token", "add", "device", "--for", MAC).strip()
    expect(with_basic(hark.address, "/whoami", MAC, token)["user"], MAC, "the user of a token")
    expect(hark.node.get(f"/admin/quotas/usage?user={quote(MAC)}")["users"][0]["user"], MAC, "the holder of connections")
    hark.hark("user", "delete", MAC)
    watcher.until_closed()


@scenario(GROUP)
def a_stored_user_never_has_the_name_of_an_issuers_user(scene: Scene) -> None:
    hark, key = scene.own_node(), scene.file(".pem")
    secure(hark)
    key.write_text(run(["openssl", "pkey", "-pubout"], run(["openssl", "genpkey", "-algorithm", "ed25519"])))
    passwords = scene.file(".passwords")
    passwords.write_text(password_line("a") + password_line("corp:ann"))

    def issuer(name: str) -> list[str]:
        return ["issuer", "set", name, name, "--audience=hark", f"--keys-file={key}"]

    hark.hark(*issuer("corp"))
    hark.hark("user", "add", "plant:ann", "--no-password")
    for command, cause in [
        (issuer("plant"), "stored user 'plant:ann'"),
        (["user", "add", "corp:ann", "--no-password"], "issuer 'corp'"),
        (["user", "add", "role:plant:ops", "--no-password"], "roles"),
        (["mqtt", "import", f"--passwords={passwords}"], "issuer 'corp'"),
    ]:
        try:
            hark.hark(*command)
        except NotYet as error:
            expect(cause in str(error), True, f"{cause} in {error}")
        else:
            raise Failure(f"{command} succeeded")
    expect([it["name"] for it in hark.node.get("/admin/users")["users"]], ["plant:ann", "root"], "the users")


@scenario(GROUP)
def an_administrator_overtakes_a_storm_of_logins(scene: Scene) -> None:
    """The devices' hashes are so slow that their queue outlasts the scenario."""
    hark, names = scene.own_node(), [f"device-{n}" for n in range(90)]
    secure(hark)
    hark.hark("user", "password", "root", "--password-file=-", text="correct-horse")
    passwords = scene.file(".passwords")
    passwords.write_text("".join(password_line(it, 1).replace("$7$1$", "$7$1000000$") for it in names))
    import_files(hark, f"--passwords={passwords}")
    devices = [scene.open() for _ in names]
    for device, name in zip(devices, names, strict=True):
        device.send(packets.connect(device.version, device.id, **login(name)))
    scene.connect(user="root", password="correct-horse")
    answered, _, _ = select.select([it.stream.socket for it in devices], [], [], 0)
    expect(len(answered) < len(devices) / 2, True, "whether most devices still wait")
