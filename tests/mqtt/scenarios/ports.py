"""WebSocket and TLS on the ports of `--mqtt`."""

import ssl

from tests.harktest.http import request
from tests.harktest.mqtt.transports import Stream, WebSocket
from tests.harktest.ports import free_address
from tests.harktest.waiting import Failure, expect, until

from .scene import Scene, scenario
from .servers import CERTIFIED_USER

GROUP = "model"

BAD_LOGIN = 0x86


def page(origin: str, host: str) -> dict[str, str]:
    return {"User-Agent": "Mozilla/5.0", "Origin": origin, "Host": host}


def upgrade_error(address: str, headers: dict[str, str]) -> str:
    try:
        WebSocket(address, headers=headers).close()
    except Failure as error:
        return str(error)
    return ""


@scenario(GROUP)
def a_device_may_use_any_path_host_and_origin(scene: Scene) -> None:
    servers = scene.servers
    for tls in None, servers.tls():
        for path in "/", "/ws", "/mqtt/", "/admin/users?a=%zz":
            headers = {"Host": "broker.local:9001", "Origin": "file://"}
            scene.connect(at=WebSocket(servers.mqtt_only_address, tls, path, headers=headers)).expect_only()


@scenario(GROUP)
def the_http_api_is_not_served(scene: Scene) -> None:
    scene.servers.open.node.get("/status")
    for path in "/", "/status", "/metrics", "/healthz", "/ui/", "/admin/users", "/topics/mqtt/ws":
        try:
            answer = request(scene.servers.mqtt_only_address, path).decode()
        except Failure as error:
            answer = str(error)
        expect(": 426 " in answer, True, f"a refusal in {answer}")


@scenario(GROUP)
def tls_accepts_the_protocol_names_of_devices_and_browsers(scene: Scene) -> None:
    for offered in ["mqtt"], ["x-amzn-mqtt-ca"], ["h2", "http/1.1"]:
        tls = scene.servers.tls()
        tls.set_alpn_protocols(offered)
        stream = (WebSocket if "h2" in offered else Stream)(scene.servers.mqtt_only_address, tls)
        scene.connect(at=stream)
        expect(isinstance(stream.socket, ssl.SSLSocket) and stream.socket.selected_alpn_protocol(), offered[-1], "the protocol")


@scenario(GROUP)
def a_node_without_users_refuses_foreign_pages(scene: Scene) -> None:
    address = free_address()
    server = scene.own_node("--mqtt", address, "--allow-origin=https://app.example", "--allow-host=hark.example")
    for origin, host, is_refused in [
        ("https://app.example", "broker.local", False),
        ("http://hark.example", "hark.example", False),
        ("https://other.example", address, True),
        ("null", address, True),
        ("http://rebound.example:1883", "rebound.example:1883", True),
    ]:
        expect(" 403 " in upgrade_error(address, page(origin, host)), is_refused, f"a refusal of {origin}")
    log = server.node.data.with_suffix(".log")
    until("the log names the origin", lambda: "https://other.example" in log.read_text())


@scenario(GROUP)
def a_foreign_page_needs_a_password_or_token(scene: Scene) -> None:
    """It gets neither the rights of anonymous clients, nor those of its browser's certificate."""
    address, servers = free_address(), scene.servers
    files = servers.authority.parent / "server-127.0.0.1"
    certificates = [f"--tls-cert={files}/server.crt", f"--tls-key={files}/server.key", f"--tls-client-ca={servers.authority}"]
    server = scene.own_node("--mqtt", address, *certificates)
    server.node.use_admin_token()
    server.hark("user", "add", CERTIFIED_USER, "--admin", "--password-file=-", text="correct-horse")
    server.hark("acl", "allow", "anonymous", "read,write", "mqtt")
    foreign = page("https://other.example", "broker.local")
    for tls in None, servers.tls(certified=True):
        scene.connect(at=WebSocket(address, tls)).expect_only()
        scene.connect(at=WebSocket(address, tls, headers=foreign), user=CERTIFIED_USER, password="correct-horse").expect_only()
        refused = scene.try_connect(at=WebSocket(address, tls, headers=foreign))
        expect(refused.connack.reason, BAD_LOGIN, "the reason")
