"""Subscriptions."""

import math
import time
from collections import deque
from collections.abc import Callable, Generator, Sequence
from dataclasses import dataclass
from typing import Any, Literal, Self

from ._ends import ReadGoal
from ._errors import InvalidError, TimedOutError, UnavailableError
from ._formats import Cursor
from ._http import Condition, Interrupted
from ._messages import Gap, Message, Reporter
from ._pages import Page
from ._runtime import log, run
from ._transport import WAIT, Json, Request, Transport, deadline_in, milliseconds

Until = Literal["end"] | None

# The size of a poll when a reader catches up.
CATCH_UP_RECORDS = 1000


def stops_at_end(until: Until) -> bool:
    if until not in ("end", None):
        raise InvalidError("invalid_request", '`until` is "end" or None')
    return until is not None


class Selection:
    """Topic names and patterns."""

    def __init__(self, topics: str | Sequence[str]) -> None:
        self.text = topics if isinstance(topics, str) else ",".join(topics)
        self.is_several = "," in self.text or "*" in self.text

    def poll(self, fields: Json, wait: float) -> Request:
        body = {"topic": self.text, "topic_ids": self.is_several or None, "timeout_ms": milliseconds(wait)}
        return Request("/poll", body | fields, wait=wait)

    def names_in(self, answer: Json) -> list[str]:
        """Returns the topics that a poll has covered, or could not reach."""
        if not self.is_several:
            return [self.text]
        unavailable = [it["topic"] for it in answer.get("unavailable", [])]
        return list(dict.fromkeys([*answer["topic_ids"], *unavailable]))

    def missing_in(self, answer: Json) -> list[str]:
        """Returns the named topics that a poll did not find."""
        if self.is_several:
            return [it for it in self.text.split(",") if it not in answer["topic_ids"] and "*" not in it and it[:1] != "!"]
        cursor = Cursor.parse(answer["cursor"])
        return [self.text] if cursor and cursor.awaits_topic else []

    def warn_of_missing(self, answer: Json) -> None:
        for topic in self.missing_in(answer):
            log.warning("the topic %r does not exist yet", topic)


@dataclass
class SubscriptionOptions:
    # The parameter `from` or `cursor` of the first poll.
    start: dict[str, str]
    filters: Json
    # True once the client's `stop` applies to the subscription.
    is_stopped: Condition
    timeout: float | None = None
    until: Until = None
    on_gap: Callable[[Gap], object] | None = None
    warns_of_missing: bool = True


class AsyncSubscription:
    """An asynchronous iterator of messages. It holds no connection between polls, and cancelling a wait loses nothing."""

    def __init__(self, transport: Transport, topics: str | Sequence[str], options: SubscriptionOptions) -> None:
        self._transport = transport
        self._topics = Selection(topics)
        self._start = options.start
        self._filters = options.filters
        self._is_stopped = options.is_stopped
        self._timeout = math.inf if options.timeout is None else options.timeout
        self._stops_at_end = stops_at_end(options.until)
        self._reporter = Reporter(transport.runtime, self._topics.text, options.on_gap)
        self._warns_of_missing = options.warns_of_missing
        self._is_closed = False
        self._goal: ReadGoal | None = None
        self._is_at_end = False

        # The latest response, its page, and those of its messages that have not been returned.
        self._answer: Json = {}
        self._is_reported = True
        self._page: Page | None = None
        self._messages: deque[Message] = deque()

    @property
    def cursor(self) -> str | None:
        """The position after the messages received so far."""
        return self._page.cursor_after(self._page.done) if self._page else self._start.get("cursor")

    @property
    def _awaits_topic(self) -> bool:
        return bool(self._topics.missing_in(self._answer))

    def close(self) -> None:
        """Ends the iteration, also one that is waiting. Any thread or a signal handler may call it."""
        self._is_closed = True

    async def snapshot(self) -> list[Message]:
        """Returns all messages up to the present. With "last-per-key", they are the state. Iterating continues after them."""
        await self
        await self._report()
        messages = list(self._messages)
        answer = self._answer
        page = None

        try:
            is_state = self._start.get("from") == "last-per-key"
            goal = ReadGoal(self._transport, await self._current_names(), self._has_ended, is_state=is_state)
            while not await goal.is_reached(answer):
                previous = answer["cursor"]
                answer = await self._catch_up(previous)
                await self._reporter.report(answer)
                page = Page(answer, previous)
                messages += self._messages_in(answer, page)
        except Interrupted:
            raise _stopped_early() from None

        # The position moves only now, so that a failed or cancelled call loses nothing.
        self._answer = answer
        self._page = page or self._page
        assert self._page
        self._page.done = len(answer["records"])
        self._messages.clear()
        return messages

    def __await__(self) -> Generator[Any, None, Self]:
        return self._open().__await__()

    async def __aenter__(self) -> Self:
        return await self

    async def __aexit__(self, *error: object) -> None:
        pass

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Message:
        if self._page is None:
            await self
        if not (self._messages and self._is_reported):
            await (self._fill_up_to_end() if self._stops_at_end else self._fill())

        if self._messages and self._page and not self._has_ended():
            self._page.done += 1
            return self._messages.popleft()

        # Ending quietly would pass for having read everything.
        is_complete = self._is_at_end and not self._messages
        if self._stops_at_end and not (is_complete or self._is_closed):
            raise _stopped_early()
        raise StopAsyncIteration

    async def _open(self) -> Self:
        """Fixes the position. The end of a partition is known only while it has a leader."""
        deadline = deadline_in(self._transport.retry_for)
        while self._page is None:
            request = self._topics.poll(self._filters | self._start | {"max": 1}, 0)
            answer = await self._transport.call(request, deadline - time.monotonic())
            cursor = Cursor.parse(answer["cursor"])

            is_position_fixed = "cursor" in self._start or cursor is None or cursor.is_resolved
            if is_position_fixed:
                self._accept(answer, self._start.get("cursor"))
                if self._warns_of_missing:
                    self._topics.warn_of_missing(answer)
            elif time.monotonic() < deadline:
                self._transport.move_on()
                await self._transport.sleep(0.25)
            else:
                raise UnavailableError("leader_unavailable", f"a partition of {self._topics.text} has no leader")
        return self

    async def _fill(self) -> None:
        """Waits until there are messages to return, or the subscription has ended."""
        deadline = deadline_in(self._timeout)
        has_polled = False

        while not self._has_ended():
            await self._report()
            if self._messages:
                return

            left = max(0, deadline - time.monotonic())
            if has_polled and not left:
                raise TimedOutError("timeout", f"no message in {self._topics.text} for {self._timeout:g} s")

            has_polled = True
            previous = self._answer["cursor"]
            request = self._topics.poll(self._filters | {"cursor": previous}, min(WAIT, left))
            try:
                if polled := await self._transport.follow(request, self._has_ended, left):
                    self._accept(polled, previous)
            except UnavailableError as error:
                raise TimedOutError("timeout", f"no message in {self._topics.text} for {self._timeout:g} s: {error}") from None

    async def _fill_up_to_end(self) -> None:
        try:
            while not self._has_ended():
                await self._report()
                if self._messages or self._is_at_end:
                    return

                self._goal = self._goal or ReadGoal(self._transport, await self._current_names(), self._has_ended)
                self._is_at_end = await self._goal.is_reached(self._answer)
                if not self._is_at_end:
                    previous = self._answer["cursor"]
                    self._accept(await self._catch_up(previous), previous)
        except Interrupted:
            return

    async def _current_names(self) -> list[str]:
        """Returns the topics that are selected now, which may be more than at the latest poll."""
        if not self._topics.is_several:
            return [self._topics.text]
        request = self._topics.poll(self._filters | {"cursor": self._answer["cursor"], "max": 0}, 0)
        return self._topics.names_in(await self._transport.call(request, unless=self._has_ended))

    async def _catch_up(self, cursor: str) -> Json:
        request = self._topics.poll(self._filters | {"cursor": cursor, "max": CATCH_UP_RECORDS}, 0)
        if answer := await self._transport.follow(request, self._has_ended, self._transport.retry_for):
            return answer
        raise Interrupted

    async def _report(self) -> None:
        # `on_gap` may raise, and the subscription then continues after the gap.
        if not self._is_reported:
            self._is_reported = True
            await self._reporter.report(self._answer)

    def _accept(self, answer: Json, previous: str | None) -> None:
        self._answer = answer
        self._is_reported = False
        self._page = Page(answer, previous)
        self._messages.extend(self._messages_in(answer, self._page))

    def _messages_in(self, answer: Json, page: Page) -> list[Message]:
        return [Message(self._topics.text, record, page, index) for index, record in enumerate(answer["records"])]

    def _has_ended(self) -> bool:
        return self._is_closed or self._is_stopped()


def _stopped_early() -> UnavailableError:
    return UnavailableError("stopped", "the reader was stopped before it had read up to the present")


class Subscription:
    """An iterator of messages, which continues through failures of nodes. It needs no closing."""

    def __init__(self, messages: AsyncSubscription) -> None:
        self._messages = run(messages.__aenter__())

    @property
    def cursor(self) -> str | None:
        """The position after the messages received so far."""
        return self._messages.cursor

    def close(self) -> None:
        """Ends the iteration, also one that is waiting. Any thread or a signal handler may call it."""
        self._messages.close()

    def snapshot(self) -> list[Message]:
        """Returns all messages up to the present. With "last-per-key", they are the state. Iterating continues after them."""
        return run(self._messages.snapshot())

    def __iter__(self) -> Subscription:
        return self

    def __next__(self) -> Message:
        try:
            return run(self._messages.__anext__())
        except StopAsyncIteration:
            raise StopIteration from None
