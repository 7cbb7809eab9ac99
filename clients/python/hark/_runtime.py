"""The interface between the protocol and its two drivers.

The protocol is written once, as coroutines that await nothing but a `Runtime`. The blocking runtime does its work without
suspending, so there each coroutine runs to its end in one step, without an event loop.
"""

import logging
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any, Protocol

import httpx

from ._errors import HarkError

log = logging.getLogger("hark")


class Event(Protocol):
    def set(self) -> None: ...

    def is_set(self) -> bool: ...

    async def wait(self, seconds: float | None) -> bool:
        """Returns whether the event was set within the time."""


class Task(Protocol):
    def cancel(self) -> None:
        """Interrupts a task of asyncio. A thread runs to its end."""

    async def join(self) -> None:
        """Waits for the end of the task, and raises its exception."""


class Runtime(Protocol):
    async def send(self, request: httpx.Request) -> httpx.Response: ...

    async def call(self, function: Callable[..., Any], *arguments: object) -> Any:
        """Runs a function of the application."""

    def event(self) -> Event: ...

    def spawn(self, work: Coroutine[Any, Any, None]) -> Task: ...


class Heartbeats:
    """Repeats a request in the background, during an `async with` block. `beat` gets a function that tells when to give up."""

    def __init__(self, runtime: Runtime, interval: float, beat: Callable[[Callable[[], bool]], Awaitable[object]]) -> None:
        self._runtime = runtime
        self._interval = interval
        self._beat = beat
        self._ended = runtime.event()

    async def __aenter__(self) -> None:
        self._task = self._runtime.spawn(self._repeat())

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
                # The next poll or answer reports a cause that lasts.
                log.debug("a heartbeat failed: %s", error)
