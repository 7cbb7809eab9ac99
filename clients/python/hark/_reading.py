"""Subscriptions."""

import math
import time
from collections import deque
from collections.abc import Callable, Generator, Sequence
from typing import Any

from ._errors import TimedOutError, UnavailableError
from ._formats import Cursor
from ._messages import Gap, Message, Page, Reporter
from ._runtime import log, run
from ._transport import WAIT, Json, Request, Transport, deadline_in, milliseconds

SNAPSHOT_RECORDS = 1000


class Selection:
    """Topic names and patterns."""

    def __init__(self, topics: str | Sequence[str]) -> None:
        self.text = topics if isinstance(topics, str) else ",".join(topics)
        self._is_several = "," in self.text or "*" in self.text

    def poll(self, fields: Json, wait: float) -> Request:
        body = {"topic": self.text, "topic_ids": self._is_several or None, "timeout_ms": milliseconds(wait)}
        return Request("/poll", body | fields, wait=wait)

    def warn_of_missing(self, answer: Json) -> None:
        """Logs the named topics that a poll did not find."""
        if self._is_several:
            missing = [it for it in self.text.split(",") if it not in answer["topic_ids"] and "*" not in it and it[:1] != "!"]
        else:
            cursor = Cursor.parse(answer["cursor"])
            missing = [self.text] if cursor and cursor.awaits_topic else []

        for topic in missing:
            log.warning("the topic %r does not exist yet; waiting for it", topic)


class AsyncSubscription:
    """An asynchronous iterator of messages. It holds no connection between polls, and cancelling a wait loses nothing."""

    def __init__(
        self,
        transport: Transport,
        topics: str | Sequence[str],
        start: dict[str, str],
        filters: Json,
        timeout: float | None,
        on_gap: Callable[[Gap], object] | None,
    ) -> None:
        self._transport = transport
        self._topics = Selection(topics)
        self._start = start
        self._filters = filters
        self._timeout = math.inf if timeout is None else timeout
        self._reporter = Reporter(transport.runtime, self._topics.text, on_gap)
        self._page: Page | None = None
        self._messages: deque[Message] = deque()
        self._unreported: Json = {}

    @property
    def cursor(self) -> str | None:
        """The position after the messages received so far."""
        return self._page.cursor_after(self._page.done) if self._page else self._start.get("cursor")

    async def snapshot(self) -> list[Message]:
        """Returns the messages that complete the state of the start "last-per-key". Iterating continues after them."""
        page = (await self)._page
        assert page

        answer = self._unreported
        self._unreported = {}
        await self._reporter.report(answer)
        messages = list(self._messages)

        while not self._transport.is_stopping:
            previous = page.cursor
            request = self._topics.poll(self._filters | {"cursor": previous, "max": SNAPSHOT_RECORDS}, 0)
            answer = await self._transport.call(request)
            await self._reporter.report(answer)

            page = Page(answer, previous)
            messages += (Message(self._topics.text, it, page, n) for n, it in enumerate(answer["records"]))

            if not answer.get("snapshot"):
                # The position moves only now, so that a failed or cancelled call loses nothing.
                page.done = len(answer["records"])
                self._page = page
                self._messages.clear()
                return messages
            if page.cursor == previous:
                await self._transport.sleep(0.25)
        raise UnavailableError("stopped", "the client was stopped before the end of the snapshot")

    def __await__(self) -> Generator[Any, None, "AsyncSubscription"]:
        return self._open().__await__()

    async def __aenter__(self) -> "AsyncSubscription":  # noqa: PYI034 - Self needs Python 3.11
        return await self

    async def __aexit__(self, *error: object) -> None:
        pass

    def __aiter__(self) -> "AsyncSubscription":
        return self

    async def _open(self) -> "AsyncSubscription":
        """Fixes the position. The end of a partition is known only while it has a leader."""
        deadline = deadline_in(self._transport.retry_for)
        while self._page is None:
            request = self._topics.poll(self._filters | self._start | {"max": 1}, 0)
            answer = await self._transport.call(request, deadline - time.monotonic())
            cursor = Cursor.parse(answer["cursor"])

            is_position_fixed = "cursor" in self._start or cursor is None or cursor.is_resolved
            if is_position_fixed:
                self._topics.warn_of_missing(answer)
                self._accept(answer, self._start.get("cursor"))
            elif time.monotonic() < deadline:
                self._transport.move_on()
                await self._transport.sleep(0.25)
            else:
                raise UnavailableError("leader_unavailable", f"a partition of {self._topics.text} has no leader")
        return self

    async def __anext__(self) -> Message:
        page = (await self)._page
        assert page
        deadline = deadline_in(self._timeout)
        has_polled = False

        while not self._transport.is_stopping:
            if self._unreported:
                # `on_gap` may raise, and the subscription then continues after the gap.
                answer = self._unreported
                self._unreported = {}
                await self._reporter.report(answer)

            if self._messages:
                page.done += 1
                return self._messages.popleft()

            left = max(0, deadline - time.monotonic())
            if has_polled and not left:
                raise TimedOutError("timeout", f"no message in {self._topics.text} for {self._timeout:g} s")

            has_polled = True
            request = self._topics.poll(self._filters | {"cursor": page.cursor}, min(WAIT, left))
            try:
                if polled := await self._transport.follow(request, left):
                    page = self._accept(polled, page.cursor)
            except UnavailableError as error:
                raise TimedOutError("timeout", f"no message in {self._topics.text} for {self._timeout:g} s: {error}") from None
        raise StopAsyncIteration

    def _accept(self, answer: Json, previous: str | None) -> Page:
        page = Page(answer, previous)
        self._page = page
        self._messages.extend(Message(self._topics.text, it, page, n) for n, it in enumerate(answer["records"]))
        self._unreported = answer
        return page


class Subscription:
    """An iterator of messages, which continues through failures of nodes. It needs no closing."""

    def __init__(self, messages: AsyncSubscription) -> None:
        self._messages = run(messages.__aenter__())

    @property
    def cursor(self) -> str | None:
        """The position after the messages received so far."""
        return self._messages.cursor

    def snapshot(self) -> list[Message]:
        """Returns the messages that complete the state of the start "last-per-key". Iterating continues after them."""
        return run(self._messages.snapshot())

    def __iter__(self) -> "Subscription":
        return self

    def __next__(self) -> Message:
        try:
            return run(self._messages.__anext__())
        except StopAsyncIteration:
            raise StopIteration from None
