"""A member of a consumer group."""

import os
import secrets
import socket
import time
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from functools import partial

from ._errors import ConflictError, HarkError, UnavailableError
from ._formats import Cursor
from ._messages import Gap, Message, Page, Reporter
from ._reading import Selection
from ._runtime import Heartbeats, log
from ._transport import WAIT, Json, Request, Transport

# A rebalance waits until the member has processed the records of its last poll.
POLL_RECORDS = 100
# The interval in seconds at which a slow handler's progress is committed between two polls.
COMMIT_INTERVAL = 1.0


def consumer_name() -> str:
    return f"{socket.gethostname()[:64]}-{os.getpid()}-{secrets.token_hex(4)}"


class Member:
    def __init__(
        self,
        transport: Transport,
        topics: str | Sequence[str],
        group: str,
        settings: Json,
        handler: Callable[[Message], Awaitable[object]],
        on_gap: Callable[[Gap], object] | None,
    ) -> None:
        self._transport = transport
        self._topics = Selection(topics)
        self._handler = handler
        self._member = {"group": group, "consumer": consumer_name()}
        self._settings = settings | {"max": POLL_RECORDS}
        self._interval = settings["session_timeout_ms"] / 1000 / 4
        self._reporter = Reporter(transport.runtime, self._topics.text, on_gap)
        self._page: Page | None = None

    async def run(self) -> None:
        # Unlike the later polls, this first one gives up if no node responds.
        self._topics.warn_of_missing(await self._transport.call(self._topics.poll({"max": 1}, 0)))

        try:
            while answer := await self._poll():
                self._page = Page(answer, None, self._member["group"])
                await self._reporter.report(answer)
                if answer["records"]:
                    async with Heartbeats(self._transport.runtime, self._interval, partial(self._beat, self._page)):
                        await self._process(self._page, answer["records"])
        finally:
            await self._leave()

    async def _poll(self) -> Json | None:
        """Commits the processed records, and returns the next ones."""
        while True:
            cursor = self._finished()
            try:
                return await self._transport.follow(self._topics.poll(self._member | self._settings | {"cursor": cursor}, WAIT))
            except ConflictError:
                if cursor is None:
                    raise
                self._page = None

    async def _process(self, page: Page, records: list[Json]) -> None:
        commit_at = time.monotonic() + COMMIT_INTERVAL
        for index, record in enumerate(records):
            is_commit_due = index > 0 and time.monotonic() >= commit_at
            if is_commit_due and not page.is_lost:
                await self._commit_progress(page)
                commit_at = time.monotonic() + COMMIT_INTERVAL

            if page.is_lost or self._transport.is_stopping:
                return

            try:
                await self._handler(Message(self._topics.text, record, page, index))
            except (ConflictError, UnavailableError) as error:
                # A failed transaction leaves the input to the next poll, which continues at the group's commits.
                if not page.is_lost:
                    raise
                log.warning("%s; continuing at the commits of the group %r", error, page.group)
            else:
                page.done = index + 1

    async def _commit_progress(self, page: Page) -> None:
        cursor = self._finished()
        try:
            if cursor and cursor != page.committed:
                await self._transport.call(Request("/commit", self._member | {"cursor": cursor}))
                if page.committed:
                    page.committed = cursor
        except (ConflictError, UnavailableError):
            page.is_lost = True

    async def _beat(self, page: Page, has_ended: Callable[[], bool]) -> None:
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
                log.warning("could not commit and leave the group %r: %s", self._member["group"], error)

    def _finished(self) -> str | None:
        """Returns the position to commit."""
        if self._page is None or self._page.is_lost:
            return None
        return self._page.cursor_after(self._page.done)
