"""The leases that a worker holds: renews them, and sends their answers."""

import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field

from ._errors import HarkError, UnavailableError
from ._http import Condition, Interrupted
from ._messages import Job
from ._runtime import log, notify
from ._transport import Json, Request, Transport

# The interval in seconds at which leases are checked for renewal. The shortest lease lasts a second.
CHECK_INTERVAL = 0.2
LEASES_PER_REQUEST_MAX = 1000


@dataclass
class Lease:
    renewed_at: float
    # The pending answer. Until the handler has ended, it is a nack that does not use up an attempt.
    path: str = "/nack"
    fields: Json = field(default_factory=lambda: {"count": False})
    is_answering: bool = False


class Leases:
    def __init__(self, transport: Transport, queue: str, on_lost: Callable[[Job], object] | None) -> None:
        self._transport = transport
        self._queue = queue
        self._on_lost = on_lost
        self._held: dict[Job, Lease] = {}

    def add(self, job: Job) -> None:
        self._held[job] = Lease(time.monotonic())

    def decide(self, job: Job, path: str, fields: Json) -> None:
        lease = self._held[job]
        lease.path = path
        lease.fields = fields
        lease.is_answering = True

    def is_undecided(self, job: Job) -> bool:
        lease = self._held.get(job)
        return lease is not None and not lease.is_answering

    async def answer(self, jobs: Sequence[Job], retry_for: float | None = None) -> bool:
        """Sends the answer that these jobs share, and returns whether a node responded. If interrupted, it stays pending."""
        results: list[Json] = [{}] * len(jobs)
        is_delivered = True
        try:
            if not all(it._is_acknowledged for it in jobs):
                lease = self._held[jobs[0]]
                lease.is_answering = True
                results = (await self._transport.call(self._request(lease.path, jobs, lease.fields), retry_for))["results"]
        except HarkError as error:
            results = [{"error": {"code": error.code, "message": error.message}}] * len(jobs)
            is_delivered = not isinstance(error, UnavailableError)

        await self.end_all(jobs, results)
        return is_delivered

    async def answer_all(self) -> None:
        for job in list(self._held):
            if not await self.answer([job], self._transport.timeout):
                return

    async def end_all(self, jobs: Sequence[Job], results: Sequence[Json]) -> None:
        """Forgets jobs whose answers have been sent."""
        for job, result in zip(jobs, results, strict=True):
            del self._held[job]
            error = result.get("error")
            if error and error["code"] == "lease_lost":
                await self._report_lost(job)
            elif error:
                place = f"{job.topic}/{job.partition}@{job.offset}"
                log.warning("%s may run again, because its answer failed: %s", place, error["message"])

    async def renew(self, has_ended: Condition) -> None:
        """Extends the leases that have used a quarter of their time."""
        now = time.monotonic()
        held = [(job, lease) for job, lease in self._held.copy().items() if not (job.is_lease_lost or job._is_acknowledged)]
        due = dict([it for it in held if now - it[1].renewed_at >= it[0]._lease_seconds / 4][:LEASES_PER_REQUEST_MAX])
        if not due:
            return

        def is_needless() -> bool:
            return has_ended() or not any(job in self._held for job in due)

        try:
            results = (await self._transport.call(self._request("/extend", list(due), {}), unless=is_needless))["results"]
        except Interrupted:
            return
        except HarkError as error:
            # If all leases are refused, the response is the first error.
            results = [{"error": {"code": error.code}}] * len(due)

        for (job, lease), result in zip(due.items(), results, strict=True):
            lease.renewed_at = now
            # The job's own answer or transaction may have ended the lease.
            is_running = not (lease.is_answering or job._is_in_transaction)
            if is_running and result.get("error", {}).get("code") == "lease_lost":
                await self._report_lost(job)

    def timeout_for(self, jobs: Sequence[Job]) -> float:
        """Returns the timeout of a request about jobs. It leaves time to reach another node before a lease ends."""
        return max(1, min(it._lease_seconds for it in jobs) / 4)

    def _request(self, path: str, jobs: Sequence[Job], fields: Json) -> Request:
        return Request(
            path, {"group": self._queue, "leases": [it._lease for it in jobs]} | fields, timeout=self.timeout_for(jobs)
        )

    async def _report_lost(self, job: Job) -> None:
        if not job.is_lease_lost:
            job.is_lease_lost = True
            log.warning("%s/%d@%d may run again, because its lease was lost", job.topic, job.partition, job.offset)
            await notify(self._transport.runtime, self._on_lost, job)
