"""Retention by consumption: the messages that the topic may delete, and those that it must."""

import itertools
from collections.abc import Collection

from .model import Message, Model
from .readers import Reader


def note_finished(model: Model, readers: Collection[Reader]) -> None:
    """Allows the deletion of the messages that all groups and queues have. The others stay required for every reader."""
    for message in _finished(model, readers):
        message.may_be_gone = True


def due_for_deletion(model: Model, readers: Collection[Reader]) -> list[Message]:
    """Returns the messages that must go once all groups and queues have caught up.

    A message with an id stays for minutes, and keeps the later ones of its partition. Each node trims its own replicas, so a group
    that began after one node had deleted a message keeps it on the others until it commits in that partition.
    """
    if not (model.deletes_consumed and any(it.holds_back() for it in readers)):
        return []
    received = [{it.value for it in reader.records} for reader in readers if reader.commits_only_received]
    due = itertools.takewhile(lambda it: not it.has_id, model.messages.values())
    return [it for it in due if all(it.value in values for values in received)]


def _finished(model: Model, readers: Collection[Reader]) -> list[Message]:
    # A shared subscription has finished the messages from before its start.
    finished = [{it.value for it in reader.records} | reader.earlier for reader in readers if reader.holds_back()]
    if not (model.deletes_consumed and finished):
        return []
    return [it for it in model.messages.values() if all(it.value in values for values in finished)]
