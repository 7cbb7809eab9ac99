"""MQTT devices that die, and sessions that end."""

import signal
import uuid
from contextlib import suppress
from functools import partial

from tests.harktest.mqtt.device import Closed
from tests.harktest.mqtt.packets import V311, Will
from tests.harktest.node import Node
from tests.harktest.waiting import Failure, eventually

from . import checks
from .devices import Session
from .fixture import Fixture


class Presence(Fixture):
    def will(self, number: str, end: str) -> None:
        """Connects a device that retains a value, and has a retained will for the same name. Then ends its connection."""
        self.heal()
        self.end_transaction("commit")
        self._until_known()
        model, node = self.model, self._node(number)
        other = self._node(str((int(number) + 1) % 3))
        name = f"status-{uuid.uuid4()}"
        online = model.add(None, key=name)
        will = model.add(None, key=name, is_uncommitted=True, has_id=True)
        session = Session(V311, name, clean=True, will=Will(name, will.value, retain=True))
        device = eventually(lambda: session.connect(node))
        device.publish(name, online.value, retain=True)
        model.retained[name] = online.value
        eventually(lambda: checks.retained(model, other))

        if end == "disconnect":
            session.disconnect()
            model.end_transaction([will], commits=False)
            return
        model.end_transaction([will], commits=True)
        model.retained[name] = will.value
        if end == "kill":
            node.kill()
            node.start()
        elif end == "pause":
            node.signal(signal.SIGSTOP)
            eventually(lambda: checks.retained(model, other))
            node.signal(signal.SIGCONT)
            # The device is still alive, and dies only after this.
            again = model.add(None, key=name)
            again.may_be_gone = again.may_repeat = True
            with suppress(Closed):
                device.publish(name, again.value, retain=True)
        session.drop()

        if end != "drop":
            will.may_repeat = end == "pause" or model.had_local_sessions
            self.cluster.wait_until_healthy()
            self._note_fault()
        for it in self.cluster.nodes:
            eventually(partial(checks.retained, model, it))
        eventually(lambda: checks.stored(model, self.cluster, other))

    def clean_start(self, number: str, fault: str) -> None:
        """Ends a persistent session through another node, while its own node may be stopped or out of reach."""
        self.heal()
        node = self._node(number)
        other_number = str((int(number) + 1) % 3)
        client = f"ended-{uuid.uuid4()}"
        session = Session(V311, client)
        eventually(lambda: session.connect(node)).subscribe(f"commands/{client}")
        session.disconnect()

        if fault == "stop":
            self.stop(number)
        elif fault == "isolate" and self.session_mode == "gossip":
            self.isolate(other_number)
        _connect_once(Session(V311, client, clean=True), self._node(other_number))
        self.heal()
        self.ended_sessions[client] = node

    def _resume_ended_sessions(self) -> None:
        for client, node in self.ended_sessions.items():
            if _connect_once(Session(V311, client), node):
                raise Failure(f"an ended MQTT session is back: {client}")


def _connect_once(session: Session, node: Node) -> bool:
    """Returns whether the node had the session."""
    is_present = eventually(lambda: session.connect(node)).connack.session_present
    session.disconnect()
    return is_present
