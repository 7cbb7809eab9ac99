"""Reaches a node through proxies on this machine. Takes the node's port, and its CA file."""

import asyncio
import os
import socket
import sys
import threading
from contextlib import suppress

from hark import AsyncHark, Hark, InvalidError, UnavailableError
from hark._proxies import choose_proxy

TOPIC = os.environ["TOPIC"]
port, ca = sys.argv[1:]
greetings: list[bytes] = []


def serve(listener: socket.socket) -> None:
    while True:
        threading.Thread(target=relay, args=[listener.accept()[0]], daemon=True).start()


def relay(client: socket.socket) -> None:
    """Acts as a SOCKS or HTTP proxy that connects every client to the node."""
    node = socket.create_connection(("127.0.0.1", int(port)))
    greeting = client.recv(1 << 16)
    if greeting.startswith(b"\5"):
        client.sendall(b"\5\2")
        greeting = client.recv(1 << 16)
        client.sendall(b"\1\0")
        client.recv(1 << 16)
        client.sendall(b"\5\0\0\1" + bytes(6))
    elif greeting.startswith(b"CONNECT"):
        client.sendall(b"HTTP/1.1 200 OK\r\n\r\n")
    else:
        node.sendall(greeting)

    greetings.append(greeting)
    threading.Thread(target=copy, args=[node, client], daemon=True).start()
    copy(client, node)


def copy(source: socket.socket, target: socket.socket) -> None:
    with suppress(OSError):
        while data := source.recv(1 << 16):
            target.sendall(data)


def each_kind_of_proxy_works(address: str) -> None:
    for proxy, scheme, greeting in [
        ("http", "http", f"POST http://localhost:{port}/publish ".encode()),
        ("http", "https", f"CONNECT localhost:{port} ".encode()),
        ("socks5", "http", b"\1\3ann\3p@w"),
        ("socks5h", "https", b"\1\3ann\3p@w"),
    ]:
        server = f"{scheme}://localhost:{port}"
        url = f"{proxy}://ann:p%40w@{address}"
        # Larger than a socket's buffer, and than a TLS record.
        value = "x" * 500_000
        Hark(server, ca=ca, proxy=url).publish(TOPIC, value)
        assert greetings[-1].startswith(greeting), greetings[-1][:200]
        assert proxy != "http" or b"proxy-authorization: Basic YW5uOnBAdw==" in greetings[-1]

        newest = asyncio.run(AsyncHark(server, ca=ca, proxy=url).last(TOPIC))
        assert newest and newest.text == value


def the_variables_choose_the_proxy() -> None:
    os.environ |= {"https_proxy": "secure:1", "all_proxy": "socks5://any", "http_proxy": ""}
    os.environ["no_proxy"] = ".inside.example, Near.example:7070,10.0.0.0/8,fd00::/8,[2001:db8::1]"
    for scheme, host, expected in [
        ("https", "far.example", "secure:1"),
        ("http", "far.example", "any:1080"),
        ("http", "notinside.example", "any:1080"),
        *(("http", it, "None") for it in ("a.inside.example", "near.example", "10.1.2.3", "fd00::5", "2001:db8::1", "127.0.0.2")),
    ]:
        assert str(choose_proxy(True, scheme, host, 7070)) == expected, host
    assert choose_proxy(False, "http", "far.example", 7070) is None


def failures_name_the_proxy(closed: str) -> None:
    for proxy, kind, text in (closed, UnavailableError, f"proxy {closed}"), ("ftp://a:secret@b", InvalidError, "proxy=False"):
        try:
            Hark(f"localhost:{port}", proxy=proxy, retry_for=0).last(TOPIC)
        except kind as error:
            assert text in str(error) and "secret" not in str(error), error
        else:
            raise AssertionError(proxy)


with socket.create_server(("127.0.0.1", 0)) as server, socket.socket() as unused:
    threading.Thread(target=serve, args=[server], daemon=True).start()
    unused.bind(("127.0.0.1", 0))
    each_kind_of_proxy_works(f"127.0.0.1:{server.getsockname()[1]}")
    failures_name_the_proxy(f"127.0.0.1:{unused.getsockname()[1]}")
    the_variables_choose_the_proxy()
