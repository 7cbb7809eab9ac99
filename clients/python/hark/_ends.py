"""The ends of topics at one moment, for readers that stop at the present."""

import time
from dataclasses import dataclass

from ._errors import AuthError, NotFoundError, UnavailableError
from ._formats import Cursor
from ._http import Condition
from ._runtime import log
from ._transport import Json, Request, Transport, deadline_in, path_of

# The pause in seconds before a reader that has not advanced asks again.
STALL_PAUSE = 0.25


@dataclass
class TopicEnd:
    # A change of mode or partition count gives a topic a new id, and a reader passes through these ids in order.
    id: str
    # The offset after the last message of each partition that has any.
    offsets: dict[int, int]
    # Whether the topic's earlier ids have no message either.
    is_empty: bool


async def fetch_end(transport: Transport, topic: str, unless: Condition) -> TopicEnd | None:
    """Returns an end after every message that has been acknowledged so far, or None if the topic does not exist."""
    deadline = deadline_in(transport.retry_for)
    while True:
        try:
            request = Request(path_of("admin", "topics", topic, current="true"))
            described = await transport.call(request, deadline - time.monotonic(), unless)
        except NotFoundError:
            return None

        partitions = described["partitions"]
        if all(it.get("end") is not None for it in partitions):
            break
        if time.monotonic() >= deadline:
            raise UnavailableError("leader_unavailable", f"a partition of {topic} has no leader, so its end is unknown")
        transport.move_on()
        await transport.sleep(STALL_PAUSE, unless)

    if unavailable := described.get("unavailable"):
        log.warning("the end of %s may be outdated: %s", topic, unavailable[0]["reason"])
    offsets = {it["partition"]: it["end"] for it in partitions if it["start"] < it["end"]}
    return TopicEnd(described["id"], offsets, not (offsets or described.get("predecessors")))


class ReadGoal:
    """Decides whether the polls of a reader without a group have reached the ends."""

    def __init__(self, transport: Transport, topics: list[str], unless: Condition, *, is_state: bool = False) -> None:
        """With `is_state`, the reader began with "last-per-key", whose polls suffice if the user may not describe the topic."""
        self._transport = transport
        self._is_state = is_state
        self._unless = unless
        # The topics whose ends have not been reached. None stands for an end that has to be fetched.
        self._ends: dict[str, TopicEnd | None] = dict.fromkeys(topics)
        self._previous: Cursor | None = None
        self._stall_deadline = 0.0

    async def is_reached(self, answer: Json) -> bool:
        """Examines the next response. Pauses if it has not advanced, and raises an error if that lasts."""
        cursor = Cursor.parse(answer["cursor"])
        if cursor is None:
            raise UnavailableError("invalid_response", "the node's cursor has a newer format; upgrade this client")

        has_advanced = cursor != self._previous
        for topic, end in list(self._ends.items()):
            # A reader that rests in another id of the topic, or has just left this one, has passed the end.
            if end and cursor.positions_in(end.id) is None:
                has_left = self._previous is not None and self._previous.positions_in(end.id) is not None
                if has_left or not has_advanced:
                    end = None
            await self._check(topic, end, cursor)
        self._previous = cursor

        if not (self._ends or answer.get("snapshot")):
            return True
        if has_advanced:
            self._stall_deadline = deadline_in(self._transport.retry_for)
        else:
            await self._pause(answer)
        return False

    async def _check(self, topic: str, known: TopicEnd | None, cursor: Cursor) -> None:
        try:
            end = known or await fetch_end(self._transport, topic, self._unless)
        except AuthError:
            if not self._is_state:
                raise
            end = None
        positions = cursor.positions_in(end.id) if end else None

        if end is None or (positions is not None and all(positions.get(it, 0) >= at for it, at in end.offsets.items())):
            del self._ends[topic]
        else:
            self._ends[topic] = end

    async def _pause(self, answer: Json) -> None:
        if time.monotonic() >= self._stall_deadline:
            reasons = [it["reason"] for it in answer.get("unavailable", [])] or ["a transaction may be open"]
            raise UnavailableError("leader_unavailable", f"the remaining messages do not arrive: {reasons[0]}")
        # The topic may have been deleted, or the node may have had messages that this one lacks.
        self._ends = dict.fromkeys(self._ends)
        await self._transport.sleep(STALL_PAUSE, self._unless)


async def has_finished(transport: Transport, group: str, ends: dict[str, TopicEnd], unless: Condition) -> bool:
    """Returns whether a group has committed up to the ends, or a group or queue has nothing left at all."""
    try:
        described = await transport.call(Request(path_of("admin", "groups", group)), unless=unless)
    except NotFoundError:
        return not ends
    if described["lag"] == 0:
        return True

    # Offsets grow across the ids of a topic, so the highest commit is the newest.
    commits: dict[tuple[str, int], int] = {}
    for it in described["commits"]:
        place = (it["topic"], it["partition"])
        commits[place] = max(it["offset"], commits.get(place, 0))

    for topic, end in ends.items():
        # While all messages are in earlier ids of the topic, no commit shows that they are done. A later message does.
        if not (end.offsets or end.is_empty):
            ends[topic] = await fetch_end(transport, topic, unless) or end

    wanted = [(topic, partition, offset) for topic, end in ends.items() for partition, offset in end.offsets.items()]
    are_comparable = bool(ends) and all(end.offsets or end.is_empty for end in ends.values())
    return are_comparable and all(commits.get((topic, partition), 0) >= offset for topic, partition, offset in wanted)
