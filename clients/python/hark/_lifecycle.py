"""Whether a client is stopping or closed, and what that means while handlers run."""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Protocol

from ._errors import InvalidError
from ._http import Condition
from ._runtime import log


class StopEvent(Protocol):
    """An `Event` of threading, asyncio or multiprocessing."""

    def is_set(self) -> bool: ...


class Lifecycle:
    """Has plain flags, so that a signal handler can set them."""

    def __init__(self) -> None:
        self.is_stopping = False
        self.is_closed = False
        # The process of each running handler. After a fork, those of the parent never end.
        self._handlers: dict[object, int] = {}

    def check_open(self) -> None:
        """Raises an error if the client is closed. Running handlers can still use it."""
        if self.is_closed and not self._has_handlers():
            raise InvalidError("client_closed", "the client is closed; create another, or enter it again with `with`")

    def intake_end(self, stop: StopEvent | None) -> Condition:
        """Returns the condition under which a new consumer or worker takes no more messages."""
        self.check_open()
        if self.is_stopping:
            log.warning("the client has been stopped, so this reader ends at once; to stop only one reader, give it `stop`")
        return lambda: self.is_stopping or (stop is not None and stop.is_set())

    def ends_subscriptions(self) -> bool:
        """Subscriptions outlast the handlers, because any of them may be part of a handler's work."""
        return self.is_stopping and not self._has_handlers()

    @contextmanager
    def handling(self) -> Iterator[None]:
        key = object()
        self._handlers[key] = os.getpid()
        try:
            yield
        finally:
            del self._handlers[key]

    def _has_handlers(self) -> bool:
        return os.getpid() in list(self._handlers.values())
