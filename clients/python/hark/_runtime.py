"""The two runtimes, which do all I/O.

The protocol is written once, as coroutines that await nothing but a runtime. The blocking runtime does its work without
suspending, so there each coroutine runs to its end in one step, without an event loop.
"""

import asyncio
import inspect
import logging
import os
import threading
from collections.abc import Awaitable, Callable, Coroutine
from functools import partial
from typing import Any, TypeVar

import httpx

from ._errors import HarkError

T = TypeVar("T")

# The unused connections that a client keeps.
IDLE_MAX = 32

log = logging.getLogger("hark")


def run(work: Coroutine[Any, Any, T]) -> T:
    """Runs a coroutine of the blocking runtime."""
    try:
        work.send(None)
    except StopIteration as end:
        result: T = end.value
        return result
    raise AssertionError("the blocking runtime never suspends")


class BlockingRuntime:
    class Event:
        def __init__(self) -> None:
            self._event = threading.Event()
            self.set = self._event.set
            self.is_set = self._event.is_set

        async def wait(self, seconds: float | None) -> bool:
            """Returns whether the event was set within the time."""
            return self._event.wait(seconds)

    class Task:
        def __init__(self, work: Coroutine[Any, Any, None]) -> None:
            self._error: BaseException | None = None
            self._thread = threading.Thread(target=self._main, args=[work], name="hark", daemon=True)
            self._thread.start()

        def _main(self, work: Coroutine[Any, Any, None]) -> None:
            try:
                run(work)
            except BaseException as error:  # noqa: BLE001 - raised again by join
                self._error = error

        def cancel(self) -> None:
            """Does nothing, because a thread cannot be cancelled."""

        async def join(self) -> None:
            self._thread.join()
            if self._error:
                raise self._error

    def __init__(self, options: dict[str, Any]) -> None:
        self._http = httpx.Client(**options)
        self._options = options
        self._process = os.getpid()

    async def send(self, request: httpx.Request) -> httpx.Response:
        if self._process != os.getpid():
            # A forked process must not use its parent's connections.
            self._http = httpx.Client(**self._options)
            self._process = os.getpid()
        return self._http.send(request)

    async def close(self) -> None:
        self._http.close()

    def handler(self, function: Callable[[T], object]) -> Callable[[T], Awaitable[object]]:
        """Wraps a handler. Checks it up front, because a worker would otherwise use up the attempts of every job."""
        if not callable(function) or inspect.iscoroutinefunction(function):
            raise TypeError("the handler must be a plain function; for `async def`, use AsyncHark")
        return partial(self.call, function)

    async def call(self, function: Callable[..., Any], *arguments: object) -> Any:
        """Runs a function of the application."""
        result = function(*arguments)
        if inspect.iscoroutine(result):
            result.close()
            raise TypeError(f"{function!r} returned a coroutine, which needs AsyncHark")
        return result


class AsyncRuntime:
    class Event:
        def __init__(self) -> None:
            self._future: asyncio.Future[None] | None = None
            self._is_set = False

        def set(self) -> None:
            self._is_set = True
            if self._future and not self._future.done():
                self._future.set_result(None)

        def is_set(self) -> bool:
            return self._is_set

        async def wait(self, seconds: float | None) -> bool:
            if not self._is_set:
                self._future = self._future or asyncio.get_running_loop().create_future()
                # Before Python 3.12, `wait_for` can swallow a cancellation.
                await asyncio.wait([self._future], timeout=seconds)
            return self._is_set

    class Task:
        def __init__(self, work: Coroutine[Any, Any, None]) -> None:
            self._task = asyncio.create_task(work)
            self.cancel = self._task.cancel

        async def join(self) -> None:
            await asyncio.wait([self._task])
            if not self._task.cancelled():
                self._task.result()

    def __init__(self, options: dict[str, Any]) -> None:
        self._options = options
        self._idle: list[httpx.AsyncClient] = []
        self._idle_max = IDLE_MAX

    async def send(self, request: httpx.Request) -> httpx.Response:
        # An httpx pool scans all its connections at each step, so each concurrent request has a pool of its own.
        http = self._idle.pop() if self._idle else httpx.AsyncClient(**self._options)
        try:
            return await http.send(request)
        finally:
            if len(self._idle) < self._idle_max:
                self._idle.append(http)
            else:
                await http.aclose()

    async def close(self) -> None:
        self._idle_max = 0
        while self._idle:
            await self._idle.pop().aclose()

    def handler(self, function: Callable[[T], object]) -> Callable[[T], Awaitable[object]]:
        return partial(self.call, function)

    async def call(self, function: Callable[..., Any], *arguments: object) -> Any:
        result = function(*arguments)
        try:
            return await result if inspect.isawaitable(result) else result
        except asyncio.CancelledError as error:
            # Awaiting another, cancelled task raises this too. Python 3.10 cannot tell the two cases apart.
            if getattr(asyncio.current_task(), "cancelling", lambda: True)():
                raise
            raise RuntimeError(f"{function!r} awaited something that was cancelled") from error


Runtime = BlockingRuntime | AsyncRuntime
Task = BlockingRuntime.Task | AsyncRuntime.Task


class Heartbeats:
    """Repeats a request in the background, during an `async with` block. `beat` gets a function that tells when to give up."""

    def __init__(self, runtime: Runtime, interval: float, beat: Callable[[Callable[[], bool]], Awaitable[object]]) -> None:
        self._runtime = runtime
        self._interval = interval
        self._beat = beat
        self._ended = runtime.Event()

    async def __aenter__(self) -> None:
        self._task = self._runtime.Task(self._repeat())

    async def __aexit__(self, *error: object) -> None:
        self._ended.set()
        self._task.cancel()
        # A late heartbeat would join a group again.
        await self._task.join()

    async def _repeat(self) -> None:
        while not await self._ended.wait(self._interval):
            try:
                await self._beat(self._ended.is_set)
            except HarkError as error:
                # If the cause persists, the next poll or answer reports it.
                log.debug("a heartbeat failed: %s", error)
