"""Chooses a proxy from the usual variables, and opens tunnels through it."""

import base64
import ipaddress
import struct
from contextlib import suppress
from urllib.parse import unquote, urlsplit
lazy from urllib.request import getproxies

from ._errors import InvalidError
from ._http import Connection

USUAL_PORTS = {"http": 80, "https": 443, "socks": 1080, "socks5": 1080, "socks5h": 1080}


class Proxy:
    def __init__(self, text: str) -> None:
        try:
            url = urlsplit(text if "://" in text else f"http://{text}")
            usual_port = USUAL_PORTS[url.scheme]
            self.port = url.port or usual_port
            self.host = (url.hostname or "").encode("idna").decode()
        except ValueError, KeyError:
            self.host = ""
        if not self.host:
            # The text is left out, because it may have a password.
            why = "the proxy must be an http://, https:// or socks5:// URL; correct its variable, or pass `proxy=False`"
            raise InvalidError("invalid_proxy", why)

        self.is_http = url.scheme.startswith("http")
        self.has_tls = url.scheme == "https"
        self._user = unquote(url.username or "").encode()
        self._password = unquote(url.password or "").encode()

    def __str__(self) -> str:
        return f"{self.host}:{self.port}"

    @property
    def login_header(self) -> str:
        login = base64.b64encode(self._user + b":" + self._password).decode()
        return f"proxy-authorization: Basic {login}\r\n" if self._user else ""

    async def open_tunnel(self, connection: Connection, host: str, port: int, timeout: float) -> None:
        if not self.is_http:
            return await self._open_socks_tunnel(connection, host, port, timeout)

        target = f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
        await connection.send(f"CONNECT {target} HTTP/1.1\r\nhost: {target}\r\n{self.login_header}\r\n".encode(), timeout)
        _, status, _ = await connection.receive_head(timeout)
        if status >= 300:
            raise ConnectionError(f"the proxy refused the tunnel with status {status}")

    async def _open_socks_tunnel(self, connection: Connection, host: str, port: int, timeout: float) -> None:
        """Follows RFC 1928, with the login of RFC 1929. The proxy resolves the name."""

        async def ask(request: bytes, count: int) -> bytes:
            await connection.send(request, timeout)
            return await connection.read_exactly(count, timeout)

        _, method = await ask(b"\5\2\0\2" if self._user else b"\5\1\0", 2)
        if method == 2:
            _, method = await ask(b"\1" + _counted(self._user) + _counted(self._password), 2)
        if method != 0:
            raise ConnectionError("the proxy refused the login")

        _, refusal, _, address_type, first = await ask(b"\5\1\0\3" + _counted(host.encode()) + struct.pack(">H", port), 5)
        if refusal:
            raise ConnectionError(f"the proxy refused the tunnel with the SOCKS code {refusal}")
        # Skip the rest of the proxy's own address, and its port.
        await connection.read_exactly({1: 3, 4: 15}.get(address_type, first) + 2, timeout)


def choose_proxy(option: str | bool, scheme: str, host: str, port: int) -> Proxy | None:
    """Returns the proxy for a node. The variables never apply to a node on this machine."""
    if isinstance(option, str):
        return Proxy(option)
    if not option or any(_matches(it, host, port) for it in ("localhost", "127.0.0.0/8", "::1")):
        return None

    settings = getproxies()
    text = settings.get(scheme) or settings.get("all")
    exceptions = settings.get("no", "").lower().replace(",", " ").split()
    if not text or any(_matches(it, host, port) for it in exceptions):
        return None
    return Proxy(text)


def _matches(exception: str, host: str, port: int) -> bool:
    """Applies one entry of NO_PROXY: `*`, a domain with its subdomains, an address or a network, perhaps with a port."""
    for name in exception, exception.rpartition("://")[2].removesuffix(f":{port}"):
        with suppress(ValueError):
            return ipaddress.ip_address(host) in ipaddress.ip_network(name.strip("[]"), strict=False)

    domain = name.lstrip("*.")
    return name == "*" or host == domain or host.endswith(f".{domain}")


def _counted(data: bytes) -> bytes:
    return bytes([len(data[:255])]) + data[:255]
