"""The PROXY protocol on all doors, behind the real HAProxy. Each client has its own loopback address."""

import time
from pathlib import Path

from tests.harktest.cluster import SingleNode
from tests.harktest.mqtt import packets
from tests.harktest.mqtt.packets import V5, Kind
from tests.harktest.mqtt.transports import Stream, WebSocket
from tests.harktest.ports import free_address
from tests.harktest.waiting import expect, until

from .scene import Scene, scenario
from .servers import CERTIFIED_USER

GROUP = "proxies"

CONFIGURATION = Path(__file__).parents[3] / "deploy/haproxy/haproxy-tcp.cfg"
HEADER = b"PROXY TCP6 2001:db8::7 2001:db8::1 4711 1883\r\n"
HTTP_REQUEST = b"GET /healthz HTTP/1.1\r\nHost: localhost\r\nX-Forwarded-For: 192.0.2.66\r\n\r\n"
HTTP2_PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\4\0\0\0\0\0"
KAFKA_API_VERSIONS = bytes.fromhex("0000000a 0012 0000 00000001 ffff")


def start_haproxy(scene: Scene, backends: dict[int, str], sending: str) -> dict[int, str]:
    """Runs the shipped configuration, with two of its three nodes down. Returns its address for each port."""
    fronts = {port: free_address() for port in backends}
    text = CONFIGURATION.read_text().replace("send-proxy-v2", sending)
    for port, backend in backends.items():
        text = text.replace(f"bind :{port}", f"bind {fronts[port]}").replace(f"10.0.0.1:{port}", backend)
        text = text.replace(f"10.0.0.2:{port}", free_address()).replace(f"10.0.0.3:{port}", free_address())
    scene.file(".cfg").write_text(text)
    scene.start(["haproxy", "-db", "-f", scene.file(".cfg")])
    until("HAProxy has found two nodes down", lambda: scene.file(".log").read_text().count("1 active and 0 backup") >= 2)
    return fronts


def address_of(stream: Stream) -> str:
    return "{}:{}".format(*stream.socket.getsockname())


def listed_clients(server: SingleNode) -> list[str]:
    return [it["client"] for it in server.node.get("/admin/connections")["connections"]]


def log_of(server: SingleNode) -> str:
    return server.node.data.with_suffix(".log").read_text()


def exchange(scene: Scene, stream: Stream, request: bytes) -> Stream:
    scene.callback(stream.close)
    stream.write(request)
    stream.read(8)
    return stream


@scenario(GROUP, label="v1", sending="send-proxy")
@scenario(GROUP, label="v2", sending="send-proxy-v2 proxy-v2-options crc32c,unique-id")
def all_doors_know_the_clients_behind_haproxy(scene: Scene, sending: str) -> None:
    mqtt, tls = free_address(), scene.servers.tls(certified=True)
    files = scene.servers.authority.parent / "server-127.0.0.1"
    certificates = [f"--tls-cert={files}/server.crt", f"--tls-key={files}/server.key"]
    options = ["--proxy-protocol=127.0.0.1", f"--tls-client-ca={scene.servers.authority}", *certificates]
    server = scene.own_node("--mqtt", mqtt, *options)
    fronts = start_haproxy(scene, {7070: server.address, 1883: mqtt}, sending)

    streams = []
    for encryption in None, tls:
        for request in HTTP_REQUEST, HTTP2_PREFACE, KAFKA_API_VERSIONS:
            streams.append(exchange(scene, Stream(fronts[7070], encryption, source="127.0.0.7"), request))
        for front in fronts.values():
            for transport in Stream, WebSocket:
                streams.append(transport(front, encryption, source="127.0.0.8"))
                scene.connect(at=streams[-1]).expect_only()
    expect({address_of(it) for it in streams} - set(listed_clients(server)), set(), "the clients that are not listed")

    server.node.use_admin_token()
    server.hark("user", "add", CERTIFIED_USER, "--admin", "--no-password")
    scene.connect(at=Stream(fronts[1883], tls)).expect_only()
    scene.try_connect(at=Stream(fronts[1883], source="127.0.0.9"), user=CERTIFIED_USER, password="wrong")
    until("the log names the client", lambda: "login failed client=127.0.0.9 " in log_of(server))
    expect([it for it in log_of(server).splitlines() if "=127.0.0.1:" in it and "refused" in it], [], "refused checks")


@scenario(GROUP)
def only_a_listed_proxy_may_send_a_header(scene: Scene) -> None:
    mqtt = free_address()
    server = scene.own_node("--mqtt", mqtt, "--proxy-protocol=127.0.0.2", "--trusted-proxy=127.0.0.3")
    for address in server.address, mqtt:
        for source, header in [
            ("127.0.0.3", HEADER),
            ("127.0.0.2", HEADER + HEADER),
            ("127.0.0.2", b"PROXY TCP4 nonsense 10.0.0.1 1 2\r\n"),
            ("127.0.0.2", b"\r\n\r\n\0\r\nQUIT\n\x21\x11\xff\xff" + bytes(20_000)),
        ]:
            device = scene.open(at=Stream(address, source=source))
            device.send(header, packets.connect(V5, device.id))
            expect(device.until_closed(), [], f"the responses to {header[:40]!r}")
    until("the log names the option", lambda: "--proxy-protocol does not list" in log_of(server))


@scenario(GROUP)
def a_header_may_arrive_in_pieces_but_not_for_long(scene: Scene) -> None:
    server = scene.own_node("--proxy-protocol=127.0.0.0/8")
    stalled, device = scene.open(), scene.open()
    stalled.send(HEADER[:20])
    for start in range(0, len(HEADER), 3):
        device.send(HEADER[start : start + 3])
        time.sleep(0.01)
    device.send(packets.connect(V5, device.id))
    device.expect_success(Kind.CONNACK)
    expect("[2001:db8::7]:4711" in listed_clients(server), True, "the client is listed")
    expect(stalled.until_closed(), [], "responses")
