"""A worker of a queue."""

import asyncio
import traceback
from collections import deque
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass

from ._ends import STALL_PAUSE, has_finished
from ._errors import InvalidError, Reject
from ._handlers import Heartbeats, Intake, consumer_name
from ._http import Interrupted
from ._leases import CHECK_INTERVAL, LEASES_PER_REQUEST_MAX, Leases
from ._messages import Job, Reporter
from ._runtime import Task, log
from ._tracing import handler_span
from ._transport import WAIT, Json, Request, milliseconds

# The longest reason that a node keeps whole. Longer ones are cut at the start, because a traceback ends with its exception.
REASON_BYTES = 512


@dataclass
class WorkerOptions:
    topic: str
    queue: str
    concurrency: int
    lease: float | None = None
    # The delay before a failed job's next attempt, instead of the queue's backoff.
    retry_delay: float | None = None
    on_lease_lost: Callable[[Job], object] | None = None


class Worker:
    def __init__(self, intake: Intake, options: WorkerOptions, handler: Callable[[Job], Awaitable[object]]) -> None:
        if options.concurrency < 1:
            raise InvalidError("invalid_request", "`concurrency` must be at least 1")
        self._intake = intake
        self._transport = intake.transport
        self._runtime = intake.transport.runtime
        self._options = options
        self._handler = handler
        self._take = {"topic": options.topic, "group": options.queue, "consumer": consumer_name()}
        self._reporter = Reporter(self._runtime, options.topic, intake.on_gap)
        self._leases = Leases(self._transport, options.queue, options.on_lease_lost)

        self._running: dict[Job, Task] = {}
        self._ended: list[Job] = []
        self._has_room = self._runtime.Event()
        # The finished jobs whose acks go with the next take. While a take waits, each job sends its own ack instead.
        self._unacknowledged: deque[Job] = deque()
        self._is_waiting = False

    async def run(self) -> None:
        with self._intake.lifecycle.reading(self._runtime):
            await self._run()

    async def _run(self) -> None:
        async with Heartbeats(self._runtime, CHECK_INTERVAL, self._leases.renew):
            try:
                with suppress(Interrupted):
                    await self._take_until_stopped()
                await self._acknowledge_separately()
                await self._wait_for_room(1)
            finally:
                for task in self._running.values():
                    task.cancel()
                for task in self._running.values():
                    await task.join()
                await self._leases.answer_all()

    async def _take_until_stopped(self) -> None:
        # Unlike the later takes, this first one gives up if no node responds.
        answer: Json | None = await self._transport.call(self._request(1, 0), unless=self._intake.is_stopped)
        if answer and answer.get("awaits_topic"):
            log.warning("the topic %r does not exist yet", self._options.topic)

        while answer:
            jobs = [Job(self._options.topic, it, self._options.queue) for it in answer["records"]]
            for job in jobs:
                self._leases.add(job)
            await self._reporter.report(answer)

            if self._intake.is_stopped() or (not jobs and await self._has_finished(answer)):
                return
            for job in jobs:
                if self._options.concurrency == 1:
                    # In the caller's thread, the handler can use its connections, and Ctrl-C reaches it.
                    await self._process(job)
                else:
                    self._running[job] = self._runtime.Task(self._process_in_task(job))
            answer = await self._take_jobs()

    async def _has_finished(self, answer: Json) -> bool:
        if not self._intake.stops_at_end:
            return False
        is_stopped = self._intake.is_stopped
        return answer.get("awaits_topic") or await has_finished(self._transport, self._options.queue, {}, is_stopped)

    async def _take_jobs(self) -> Json | None:
        await self._wait_for_room(self._options.concurrency)
        room = self._options.concurrency - len(self._running)
        if finished := self._pop_finished():
            return await self._acknowledge_and_take(finished, room)

        await self._acknowledge_separately()
        try:
            wait = STALL_PAUSE if self._intake.stops_at_end else WAIT
            return await self._transport.follow(self._request(room, wait), self._intake.is_stopped)
        finally:
            self._is_waiting = False

    async def _acknowledge_and_take(self, finished: list[Job], room: int) -> Json | None:
        """Saves a request and a write to disk. It does not wait for jobs, so that a hung node is noticed within the leases."""
        request = self._request(room, 0, [it._lease for it in finished])
        request.timeout = self._leases.timeout_for(finished)
        answer = await self._transport.follow(request, self._intake.is_stopped)

        if answer:
            await self._leases.end_all(finished, answer["results"])
        else:
            self._unacknowledged += finished
        return answer

    async def _acknowledge_separately(self) -> None:
        """Sends the pending acks. Until the next take has ended, the running jobs send their own."""
        self._is_waiting = True
        while finished := self._pop_finished():
            await self._leases.answer(finished)

    def _pop_finished(self) -> list[Job]:
        """Several threads may call this at once, and each job goes to one of them."""
        jobs: list[Job] = []
        with suppress(IndexError):
            while self._unacknowledged and len(jobs) < LEASES_PER_REQUEST_MAX:
                jobs.append(self._unacknowledged.popleft())
        return jobs

    def _request(self, count: int, wait: float, acks: list[str] | None = None) -> Request:
        fields = {"max": count, "timeout_ms": milliseconds(wait), "lease_ms": milliseconds(self._options.lease), "ack": acks}
        return Request("/take", self._take | fields, wait=wait)

    async def _wait_for_room(self, limit: int) -> None:
        """Waits until fewer than `limit` jobs run."""
        while self._running:
            self._has_room = self._runtime.Event()
            while self._ended:
                await self._collect(self._ended.pop())

            if len(self._running) < limit:
                return
            await self._has_room.wait(None)

    async def _collect(self, job: Job) -> None:
        await self._running.pop(job).join()
        if self._leases.is_undecided(job):
            log.warning("attempt %d of %s/%d@%d was cancelled", job.attempt, job.topic, job.partition, job.offset)
            self._leases.decide(job, "/nack", {"reason": "the handler's task was cancelled"})
            await self._leases.answer([job])

    async def _process_in_task(self, job: Job) -> None:
        try:
            await self._process(job)
        finally:
            self._ended.append(job)
            self._has_room.set()

    async def _process(self, job: Job) -> None:
        is_done = await self._handle(job)
        if not is_done or job._is_acknowledged:
            await self._leases.answer([job])
            return

        self._unacknowledged.append(job)
        if self._is_waiting:
            await self._leases.answer(self._pop_finished())

    async def _handle(self, job: Job) -> bool:
        """Runs the handler, and decides the job's answer. Returns whether that is an ack."""
        try:
            with self._intake.lifecycle.handling(self._runtime), handler_span(job.topic, self._options.queue, [job.headers]):
                await self._handler(job)
        except Reject as error:
            self._leases.decide(job, "/reject", {"reason": _end_of(str(error))})
            return False
        except KeyboardInterrupt, SystemExit, GeneratorExit, asyncio.CancelledError:
            raise
        except BaseException as error:
            log.warning("attempt %d of %s/%d@%d failed", job.attempt, job.topic, job.partition, job.offset, exc_info=True)
            reason = _end_of(traceback.format_exc().rstrip())
            self._leases.decide(job, "/nack", {"reason": reason, "delay_ms": milliseconds(self._options.retry_delay)})
            # An exception such as `gevent.Timeout` uses an attempt too, but ends the worker.
            if not isinstance(error, Exception):
                raise
            return False

        self._leases.decide(job, "/ack", {})
        return True


def _end_of(text: str) -> str:
    return text.encode(errors="replace")[-REASON_BYTES:].decode(errors="ignore")
