"""A member of a consumer group."""

import math
import time
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from functools import partial
from typing import Any

from ._ends import STALL_PAUSE, TopicEnd, fetch_end, has_finished
from ._errors import ConflictError, HarkError, UnavailableError
from ._formats import Cursor
from ._handlers import Heartbeats, Intake, consumer_name
from ._http import Condition, Interrupted
from ._messages import Message, Reporter
from ._pages import Page
from ._reading import Selection
from ._runtime import log
from ._tracing import handler_span, is_tracing
from ._transport import WAIT, Json, Request

# The seconds of work in one response. Commits and rebalances wait for the next poll.
PAGE_SECONDS = 1.0
PAGE_RECORDS_MAX = 5000


class Member:
    def __init__(self, intake: Intake, topics: str | Sequence[str], group: str, settings: Json) -> None:
        self._intake = intake
        self._transport = intake.transport
        self._topics = Selection(topics)
        self._group = group
        self._member = {"group": group, "consumer": consumer_name()}
        self._settings = settings
        self._interval = settings["session_timeout_ms"] / 1000 / 4
        self._reporter = Reporter(intake.transport.runtime, self._topics.text, intake.on_gap)
        self._page: Page | None = None
        self._page_records = 1

    async def run(self, handler: Callable[[Any], object], batch_size: int | None = None) -> None:
        """Passes each message to the handler, or with `batch_size` the messages of each response as a list."""
        self._transport.runtime.check_handler(handler)
        self._page_records = batch_size or 1
        process = self._process_each if batch_size is None else self._process_batch

        with suppress(Interrupted), self._intake.lifecycle.reading(self._transport.runtime):
            ends = await self._begin()
            try:
                while (answer := await self._poll()) and not await self._has_finished(ends, answer):
                    self._page = Page(answer, None, self._group)
                    await self._reporter.report(answer)
                    if not answer["records"]:
                        continue
                    async with Heartbeats(self._transport.runtime, self._interval, partial(self._beat, self._page)):
                        with self._intake.lifecycle.handling(self._transport.runtime):
                            await self._guard(self._page, process(handler, self._page, answer["records"]))
            finally:
                await self._leave()

    async def _begin(self) -> dict[str, TopicEnd]:
        """Returns the ends at which to stop. Unlike the later polls, this gives up if no node responds."""
        answer = await self._transport.call(self._topics.poll({"max": 1}, 0), unless=self._intake.is_stopped)
        self._topics.warn_of_missing(answer)

        names = self._topics.names_in(answer) if self._intake.stops_at_end else []
        return {it: end for it in names if (end := await fetch_end(self._transport, it, self._intake.is_stopped))}

    async def _has_finished(self, ends: dict[str, TopicEnd], answer: Json) -> bool:
        if not self._intake.stops_at_end:
            return False
        # Before its first assignment, a group knows of no lag.
        has_joined = answer.get("generation", 0) > 0
        if ends and not (has_joined and await has_finished(self._transport, self._group, ends, self._intake.is_stopped)):
            return False

        # The poll has committed the previous page.
        self._page = None
        return True

    async def _poll(self) -> Json | None:
        """Commits the processed records, and returns the next ones."""
        wait = STALL_PAUSE if self._intake.stops_at_end else WAIT
        while True:
            cursor = self._finished()
            fields = self._member | self._settings | {"cursor": cursor, "max": self._page_records}
            try:
                return await self._transport.follow(self._topics.poll(fields, wait), self._intake.is_stopped)
            except ConflictError:
                if cursor is None:
                    raise
                self._page = None

    async def _guard(self, page: Page, processing: Awaitable[None]) -> None:
        try:
            await processing
        except (ConflictError, UnavailableError) as error:
            # A failed transaction leaves the input to the next poll, which continues at the group's commits.
            if not page.is_lost:
                raise
            log.warning("%s; continuing at the commits of the group %r", error, page.group)

    async def _process_each(self, handler: Callable[[Message], object], page: Page, records: list[Json]) -> None:
        """Handles records until their time is up. The next poll fetches the rest again, if this member still has it."""
        call = self._transport.runtime.call
        is_stopped = self._intake.is_stopped
        is_traced = is_tracing()
        began = time.monotonic()
        # Only a cursor of a known format can be moved back into a page.
        deadline = began + 2 * PAGE_SECONDS if Cursor.parse(page.cursor) else math.inf

        for index, record in enumerate(records):
            if page.is_lost or is_stopped():
                return
            message = Message(self._topics.text, record, page, index)
            if is_traced:
                with handler_span(message.topic, self._group, [message.headers]):
                    await call(handler, message)
            else:
                await call(handler, message)

            page.done = index + 1
            if time.monotonic() > deadline:
                break

        fitting = math.ceil(page.done * PAGE_SECONDS / (time.monotonic() - began + 1e-6))
        self._page_records = min(fitting, 4 * self._page_records, PAGE_RECORDS_MAX)

    async def _process_batch(self, handler: Callable[[list[Message]], object], page: Page, records: list[Json]) -> None:
        if self._intake.is_stopped():
            return
        messages = [Message(self._topics.text, record, page, index) for index, record in enumerate(records)]
        with handler_span(self._topics.text, self._group, [it.headers for it in messages]):
            await self._transport.runtime.call(handler, messages)
        page.done = len(records)

    async def _beat(self, page: Page, has_ended: Condition) -> None:
        """Sends a heartbeat that keeps the session and the partitions. It is a poll whose record is discarded.

        The poll commits a cursor without partitions. That shows that the handler is busy, but cannot undo its transaction.
        """
        empty_commit = None
        if cursor := Cursor.parse(page.cursor):
            cursor.topics = {}
            empty_commit = str(cursor)

        fields = {"cursor": empty_commit, "after": page.cursor, "max": 1}
        request = self._topics.poll(self._member | self._settings | fields, 0)
        request.timeout = max(1, self._interval)

        try:
            await self._transport.call(request, unless=has_ended)
        except ConflictError:
            page.is_lost = True

    async def _leave(self) -> None:
        try:
            if cursor := self._finished():
                with suppress(ConflictError):
                    await self._transport.call(Request("/commit", self._member | {"cursor": cursor}), self._transport.timeout)
            await self._transport.call(Request("/unsubscribe", self._member), self._transport.timeout)
        except HarkError as error:
            if self._page and not isinstance(error, ConflictError):
                log.warning("could not commit and leave the group %r: %s", self._group, error)

    def _finished(self) -> str | None:
        """Returns the position to commit."""
        if self._page is None or self._page.is_lost:
            return None
        return self._page.cursor_after(self._page.done)
