"""The positions in the response to a poll."""

from ._formats import Cursor
from ._transport import Json


class Page:
    """Derives a cursor for each record of a response, and tracks how far a group has processed it."""

    def __init__(self, answer: Json, previous: str | None, group: str | None = None) -> None:
        self.group = group
        # The group's position, at which a transaction must begin. A poll of several topics has none.
        self.committed: str | None = answer.get("from")
        # Whether the group may have given the records to another member.
        self.is_lost = False
        # The number of records that were delivered or, in a group, processed.
        self.done = 0
        self.cursor: str = answer["cursor"]
        self._previous = previous

        self._topic_ids: dict[str, str] = answer.get("topic_ids", {})
        self._places = [(it.get("topic"), it["partition"], it["offset"]) for it in answer["records"]]
        self._walk: Walk | None = None

    def cursor_after(self, count: int) -> str | None:
        """Returns the position after the first records. If the cursor's format is unknown, it may be an earlier one."""
        if count == len(self._places):
            return self.cursor

        # Threads may share the messages of a page, so each call takes the walk for itself.
        walk: Walk | None = self.__dict__.pop("_walk", None)
        if walk is None or walk.count > count:
            walk = self._start_walk()
        if walk is None:
            return self._previous

        cursor = walk.advance(count)
        self._walk = walk
        return cursor

    def _start_walk(self) -> Walk | None:
        if (cursor := Cursor.parse(self.cursor)) is None:
            return None
        prefixes = {name: bytes.fromhex(it[:16]) for name, it in self._topic_ids.items()}

        # Move each partition back to its first record, and note where each record takes it again.
        steps = []
        for topic, partition, offset in reversed(self._places):
            positions = cursor.topics.get(prefixes.get(topic, b""))
            if positions is None:
                return None
            steps.append((positions, partition, positions.get(partition, offset + 1)))
            positions[partition] = offset
        return Walk(cursor, steps[::-1])


class Walk:
    """A cursor that moves through a page, so that the cursors of all its records cost no more than the page's length."""

    def __init__(self, cursor: Cursor, steps: list[tuple[dict[int, int], int, int]]) -> None:
        self.count = 0
        self._cursor = cursor
        # For each record, the positions of its topic, its partition, and that partition's position after the record.
        self._steps = steps

    def advance(self, count: int) -> str:
        for positions, partition, offset in self._steps[self.count : count]:
            positions[partition] = offset
        self.count = count
        return str(self._cursor)
