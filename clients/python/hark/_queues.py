"""A worker of a queue."""

import traceback
from collections.abc import Awaitable, Callable
from functools import partial

from ._errors import HarkError, InvalidError, Reject, UnavailableError
from ._groups import consumer_name
from ._messages import Gap, Job, Reporter
from ._runtime import Heartbeats, Task, log
from ._transport import WAIT, Json, Request, Transport, milliseconds

# The longest reason that a node keeps whole. Longer ones are cut at the start, because a traceback ends with its exception.
REASON_BYTES = 512


class Worker:
    def __init__(
        self,
        transport: Transport,
        take: Json,
        handler: Callable[[Job], Awaitable[object]],
        concurrency: int,
        on_gap: Callable[[Gap], object] | None,
    ) -> None:
        if concurrency < 1:
            raise InvalidError("invalid_request", "`concurrency` must be at least 1")
        self._transport = transport
        self._handler = handler
        self._concurrency = concurrency
        self._take = take | {"consumer": consumer_name()}
        self._reporter = Reporter(transport.runtime, take["topic"], on_gap)
        # The pending answer for each leased job. Until the handler has ended, it is a nack that does not use up an attempt.
        self._answers: dict[Job, Request] = {}
        self._running: dict[Job, Task] = {}
        self._ended: list[Job] = []
        self._has_room = transport.runtime.Event()

    async def run(self) -> None:
        # Unlike the later takes, this first one gives up if no node responds.
        answer: Json | None = await self._transport.call(Request("/take", self._take | {"timeout_ms": 0}))

        try:
            if answer and answer.get("awaits_topic"):
                log.warning("the topic %r does not exist yet; waiting for it", self._take["topic"])
            while answer:
                jobs = [Job(self._take["topic"], it, self._take["group"]) for it in answer["records"]]
                self._answers |= {job: _about(job, "/nack", {"count": False}) for job in jobs}
                await self._reporter.report(answer)

                if self._transport.is_stopping:
                    break
                for job in jobs:
                    if self._concurrency == 1:
                        # In the caller's thread, the handler can use its connections, and Ctrl-C reaches it.
                        await self._process(job)
                    else:
                        self._running[job] = self._transport.runtime.Task(self._process_in_task(job))
                answer = await self._take_jobs()

            while self._running:
                await self._wait_for_room(1)
        finally:
            for task in self._running.values():
                task.cancel()
            for task in self._running.values():
                await task.join()

            for job in list(self._answers):
                if not await self._answer(job, self._transport.timeout):
                    break

    async def _take_jobs(self) -> Json | None:
        await self._wait_for_room(self._concurrency)
        fields = {"max": self._concurrency - len(self._running), "timeout_ms": milliseconds(WAIT)}
        return await self._transport.follow(Request("/take", self._take | fields, wait=WAIT))

    async def _wait_for_room(self, limit: int) -> None:
        """Waits until fewer than `limit` jobs run."""
        while True:
            self._has_room = self._transport.runtime.Event()
            while self._ended:
                await self._running.pop(self._ended.pop()).join()

            if len(self._running) < limit:
                return
            await self._has_room.wait(None)

    async def _process_in_task(self, job: Job) -> None:
        try:
            await self._process(job)
        finally:
            self._ended.append(job)
            self._has_room.set()

    async def _process(self, job: Job) -> None:
        extend = _about(job, "/extend", {})
        async with Heartbeats(self._transport.runtime, job._lease_seconds / 3, partial(self._transport.call, extend, None)):
            try:
                await self._handler(job)
                self._answers[job] = _about(job, "/ack", {})
            except Reject as error:
                self._answers[job] = _about(job, "/reject", {"reason": _end_of(str(error))})
            except Exception:  # noqa: BLE001 - the queue retries the job
                log.warning("attempt %d of %s/%d@%d failed", job.attempt, job.topic, job.partition, job.offset, exc_info=True)
                self._answers[job] = _about(job, "/nack", {"reason": _end_of(traceback.format_exc().rstrip())})

            await self._answer(job)

    async def _answer(self, job: Job, retry_for: float | None = None) -> bool:
        """Sends the job's answer, and returns whether a node responded. If this is interrupted, the answer stays pending."""
        failure = None
        try:
            if not job._is_acknowledged:
                await self._transport.call(self._answers[job], retry_for)
        except HarkError as error:
            log.warning("%s/%d@%d may run again, because its answer failed: %s", job.topic, job.partition, job.offset, error)
            failure = error

        del self._answers[job]
        return not isinstance(failure, UnavailableError)


def _about(job: Job, path: str, fields: Json) -> Request:
    """Returns a request about a job. Its timeout leaves time to reach another node before the lease ends."""
    return Request(path, job._lease | fields, timeout=max(1, job._lease_seconds / 4))


def _end_of(text: str) -> str:
    return text.encode(errors="replace")[-REASON_BYTES:].decode(errors="ignore")
