"""The addresses of nodes, and connections to them."""

import os
import re
import ssl
from collections.abc import Sequence
from contextlib import suppress
from functools import cached_property
from urllib.parse import quote, urlsplit

from ._errors import InvalidError
from ._http import CHECK_INTERVAL, Condition, Connection, Interrupted, Response
from ._proxies import Proxy, choose_proxy
from ._runtime import Runtime
from ._tls import TlsStream

Authority = str | os.PathLike[str] | ssl.SSLContext


class ConnectError(ConnectionError):
    """The request was not sent."""


class Server:
    def __init__(self, name: str, ca: Authority | None, proxy: str | bool) -> None:
        text = name if "://" in name else f"{'https' if ca else 'http'}://{name}"
        try:
            url = urlsplit(text)
            port = url.port
            self._host = (url.hostname or "").encode("idna").decode()
        except ValueError:
            raise InvalidError("invalid_server", "a server's address is neither HOST:PORT nor a URL") from None

        if "@" in url.netloc:
            raise InvalidError("invalid_server", "pass the login as `user` and `password`, not in a server's URL")
        if url.scheme not in ("http", "https") or not re.fullmatch(r"[\w.:%-]+", self._host):
            raise InvalidError("invalid_server", f"{name!r} is neither HOST:PORT nor an http:// or https:// URL")

        self._ca = ca
        self._has_tls = url.scheme == "https"
        usual_port = 443 if self._has_tls else 80
        self._port = port or (usual_port if "://" in name else 7070)
        host = f"[{self._host}]" if ":" in self._host else self._host
        self._authority = host if self._port == usual_port else f"{host}:{self._port}"

        path = quote(url.path.rstrip("/"), safe="/%")
        self.url = f"{url.scheme}://{self._authority}{path}"
        self._proxy: Proxy | None = choose_proxy(proxy, url.scheme, self._host, self._port)

        # A proxy for plain HTTP reads the requests, and needs the whole URL in each.
        self._is_forwarded = self._proxy is not None and self._proxy.is_http and not self._has_tls
        self._base = self.url if self._is_forwarded else path
        self._headers = f"host: {self._authority}\r\nuser-agent: hark-python\r\n"
        if self._proxy and self._is_forwarded:
            self._headers += self._proxy.login_header
        if self._has_tls and ca:
            # Report a missing file now. The system's authorities are loaded later, because that takes longer than a request.
            _ = self._tls_context

    def __str__(self) -> str:
        return f"{self.url} through the proxy {self._proxy}" if self._proxy else self.url

    async def exchange(
        self,
        runtime: Runtime,
        target: str,
        headers: str,
        body: bytes | None,
        timeout: float,
        wait: float,
        unless: Condition | None,
    ) -> Response:
        """Sends a POST, or a GET without a body. The node may take `wait` seconds more than `timeout` to respond."""
        if body is None:
            request = f"GET {self._base}{target} HTTP/1.1\r\n{self._headers}{headers}\r\n".encode()
        else:
            head = f"POST {self._base}{target} HTTP/1.1\r\n{self._headers}{headers}content-length: {len(body)}\r\n\r\n"
            request = head.encode() + body

        pool = await runtime.pool()
        connection = pool.take(self.url) or await self._connect(runtime, timeout)
        try:
            await connection.send(request, timeout)
            return await connection.receive(timeout + wait, unless)
        except Interrupted:
            if target != "/take":
                raise
            return await _abandon_take(connection)
        finally:
            pool.give_back(self.url, connection)

    async def _connect(self, runtime: Runtime, timeout: float) -> Connection:
        proxy = self._proxy
        try:
            stream = await runtime.connect(proxy.host if proxy else self._host, proxy.port if proxy else self._port, timeout)
        except OSError as error:
            raise ConnectError(str(error) or type(error).__name__) from error

        try:
            if proxy and proxy.has_tls:
                stream = TlsStream(stream, ssl.create_default_context(), proxy.host)
                await stream.handshake(timeout)
            if proxy and not self._is_forwarded:
                await proxy.open_tunnel(Connection(stream), self._host, self._port, timeout)
            if self._has_tls:
                stream = TlsStream(stream, self._tls_context, self._host)
                await stream.handshake(timeout)
        except BaseException as error:
            stream.close()
            if isinstance(error, OSError) and not isinstance(error, ssl.SSLCertVerificationError):
                raise ConnectError(str(error) or type(error).__name__) from error
            raise
        return Connection(stream)

    @cached_property
    def _tls_context(self) -> ssl.SSLContext:
        if self._ca is None or isinstance(self._ca, str | os.PathLike):
            return ssl.create_default_context(cafile=self._ca)
        return self._ca


async def _abandon_take(connection: Connection) -> Response:
    """Cancels a waiting take. Returns a response that was already under way, because it has leases to give back."""
    with suppress(OSError):
        connection.stream.half_close()
        response = await connection.receive(CHECK_INTERVAL)
        connection.is_reusable = False
        return response
    raise Interrupted


def locate(servers: str | Sequence[str] | None, ca: Authority | None, proxy: str | bool) -> list[Server]:
    if servers is None:
        servers = os.environ.get("HARK_SERVER") or "localhost:7070"
    ca = ca or os.environ.get("HARK_CA") or None

    names = [it.strip() for it in (servers.split(",") if isinstance(servers, str) else servers)]
    located = [Server(name, ca, proxy) for name in names if name]
    if not located:
        raise InvalidError("invalid_server", "the list of servers is empty")
    return list({it.url: it for it in located}.values())
