"""The two runtimes, which do all I/O.

The protocol is written once, as coroutines that await nothing but a runtime. The blocking runtime does its work without
suspending, so there each coroutine runs to its end in one step, without an event loop.
"""

import asyncio
import inspect
import logging
import os
import threading
from collections.abc import AsyncIterator, Callable, Coroutine
from typing import Any

from ._pool import Pool
from ._sockets import AsyncStream, BlockingStream

log = logging.getLogger("hark")


def run[T](work: Coroutine[Any, Any, T]) -> T:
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
        def __init__(self, work: Coroutine[Any, Any, None], *, delays_exit: bool = False) -> None:
            """With `delays_exit`, the interpreter waits for the task before it exits."""
            self._error: BaseException | None = None
            self._thread = threading.Thread(target=self._main, args=[work], name="hark", daemon=not delays_exit)
            # Once the interpreter has begun to exit, it waits for no new thread, or refuses to start one.
            self._is_inline = delays_exit and not threading.main_thread().is_alive()
            if self._is_inline:
                self._main(work)
            else:
                self._thread.start()

        def _main(self, work: Coroutine[Any, Any, None]) -> None:
            try:
                run(work)
            except BaseException as error:  # noqa: BLE001 - raised again by join
                self._error = error

        def cancel(self) -> None:
            """Does nothing, because a thread cannot be cancelled."""

        def if_cancelled(self, callback: Callable[[], None]) -> None:
            """Does nothing, like `cancel`."""

        async def join(self) -> None:
            if not self._is_inline:
                self._thread.join()
            if self._error:
                raise self._error

    connect = staticmethod(BlockingStream.connect)

    def __init__(self) -> None:
        self._pools: dict[int, Pool] = {}

    def scope(self) -> object:
        """Identifies the place within this process in which a task that starts now keeps running."""
        return self

    def current_task(self) -> object:
        return threading.get_ident()

    async def pool(self) -> Pool:
        # A forked process must not use its parent's connections.
        process = os.getpid()
        return self._pools.get(process) or self._pools.setdefault(process, Pool())

    async def close(self) -> None:
        if pool := self._pools.pop(os.getpid(), None):
            pool.close()

    def check_handler(self, function: object) -> None:
        """Checks a handler up front, because a worker would otherwise use up the attempts of every job."""
        if not callable(function) or inspect.iscoroutinefunction(function):
            raise TypeError("the handler must be a plain function; for `async def`, use AsyncHark")

    async def call(self, function: Callable[..., Any], *arguments: object) -> Any:
        """Runs a function of the application."""
        result = function(*arguments)
        if result is not None and inspect.iscoroutine(result):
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
            if self._future and not self._future.done() and not self._future.get_loop().is_closed():
                self._future.set_result(None)

        def is_set(self) -> bool:
            return self._is_set

        async def wait(self, seconds: float | None) -> bool:
            if not self._is_set:
                self._future = self._future or asyncio.get_running_loop().create_future()
                await asyncio.wait([self._future], timeout=seconds)
            return self._is_set

    class Task:
        def __init__(self, work: Coroutine[Any, Any, None], *, delays_exit: bool = False) -> None:
            """`asyncio.run` waits for every task after cancelling it, so `delays_exit` is up to the task itself."""
            self._task = asyncio.create_task(work)
            self.cancel = self._task.cancel

        def if_cancelled(self, callback: Callable[[], None]) -> None:
            """Calls back after a cancellation, also if that came before the task's first step."""
            self._task.add_done_callback(lambda task: callback() if task.cancelled() else None)

        async def join(self) -> None:
            if not self._task.done():
                await asyncio.wait([self._task])
            if not self._task.cancelled():
                self._task.result()

    connect = staticmethod(AsyncStream.connect)

    def __init__(self) -> None:
        # A connection belongs to one event loop, but a client may outlive that, as in a suite of tests.
        self._pools: dict[asyncio.AbstractEventLoop, tuple[Pool, AsyncIterator[None]]] = {}

    def scope(self) -> object:
        return asyncio.get_running_loop()

    def current_task(self) -> object:
        return asyncio.current_task()

    async def pool(self) -> Pool:
        loop = asyncio.get_running_loop()
        if known := self._pools.get(loop):
            return known[0]

        for closed in [it for it in list(self._pools) if it.is_closed()]:
            self._pools.pop(closed, None)
        pool = Pool()
        guard = _close_with_loop(pool)
        self._pools[loop] = (pool, guard)
        await anext(guard)
        return pool

    async def close(self) -> None:
        if known := self._pools.pop(asyncio.get_running_loop(), None):
            await anext(known[1], None)

    def check_handler(self, function: object) -> None:
        if not callable(function):
            raise TypeError("the handler must be a function")

    async def call(self, function: Callable[..., Any], *arguments: object) -> Any:
        result = function(*arguments)
        try:
            return await result if result is not None and inspect.isawaitable(result) else result
        except asyncio.CancelledError as error:
            # Awaiting another, cancelled task raises this too.
            if (task := asyncio.current_task()) and task.cancelling():
                raise
            raise RuntimeError(f"{function!r} awaited something that was cancelled") from error


async def _close_with_loop(pool: Pool) -> AsyncIterator[None]:
    """An event loop has no hook for its end, but `asyncio.run` finishes the suspended generators."""
    try:
        yield
    finally:
        pool.close()


Runtime = BlockingRuntime | AsyncRuntime
Event = BlockingRuntime.Event | AsyncRuntime.Event
Task = BlockingRuntime.Task | AsyncRuntime.Task


async def notify(runtime: Runtime, callback: Callable[..., object] | None, *arguments: object) -> None:
    """Calls a function of the application whose failure must not disturb the client."""
    try:
        if callback:
            await runtime.call(callback, *arguments)
    except Exception:
        log.exception("%r failed", callback)
