"""The parts that consumers and workers share."""

import os
import secrets
import socket
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass

from ._errors import HarkError
from ._http import Condition, Interrupted
from ._lifecycle import Lifecycle
from ._messages import Gap
from ._runtime import Runtime, log
from ._transport import Transport


@dataclass
class Intake:
    """The source of a consumer's or worker's messages, and the conditions under which it ends."""

    transport: Transport
    lifecycle: Lifecycle
    is_stopped: Condition
    stops_at_end: bool
    on_gap: Callable[[Gap], object] | None


def consumer_name() -> str:
    return f"{socket.gethostname()[:64]}-{os.getpid()}-{secrets.token_hex(4)}"


class Heartbeats:
    """Repeats a request in the background, during an `async with` block. `beat` gets the condition under which to give up."""

    def __init__(self, runtime: Runtime, interval: float, beat: Callable[[Condition], Awaitable[object]]) -> None:
        self._runtime = runtime
        self._interval = interval
        self._beat = beat
        self._ended = runtime.Event()

    async def __aenter__(self) -> None:
        self._task = self._runtime.Task(self._repeat())

    async def __aexit__(self, *error: object) -> None:
        self._ended.set()
        # A late heartbeat would join a group again.
        await self._task.join()

    async def _repeat(self) -> None:
        with suppress(Interrupted):
            while not await self._ended.wait(self._interval):
                try:
                    await self._beat(self._ended.is_set)
                except HarkError as error:
                    # If the cause persists, the next poll or answer reports it.
                    log.debug("a heartbeat failed: %s", error)
