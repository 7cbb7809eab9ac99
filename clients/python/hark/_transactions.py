"""Transactions, each stored once however often it is retried."""

from typing import Self

from ._errors import AuthError, InvalidError, NotFoundError
from ._messages import Job, Message, Receipt
from ._publishing import new_id
from ._runtime import run
from ._transport import Json, Request, Transport
from ._values import Headers, Key, Serializer, message_fields, serialize


class TransactionBuilder:
    """Messages and at most one input, which take effect together when the `with` block ends without an exception."""

    def __init__(self, transport: Transport, serializer: Serializer, id: str | None) -> None:
        # One receipt for each message, available after the `with` block.
        self.receipts: list[Receipt] = []
        self._transport = transport
        self._serializer = serializer
        self._fields: Json = {"id": new_id() if id is None else id, "messages": []}
        self._input: Message | None = None

    def publish(self, topic: str, value: object, *, key: Key = None, headers: Headers = None) -> None:
        self._fields["messages"].append(message_fields(topic, serialize(value, self._serializer), key, headers))

    def ack(self, job: Job) -> None:
        """Acknowledges the job that the handler of `work` has received."""
        if not isinstance(job, Job):
            raise InvalidError("invalid_request", "only a job of `work` can be acknowledged; in `consume`, use `commit`")
        self._finish(job, ack={"group": job._queue, "leases": [job._lease]})

    def commit(self, message: Message) -> None:
        """Commits the message that the handler of `consume` has received, and those before it."""
        page = message._page
        if page is None or page.committed is None:
            raise InvalidError("invalid_request", "only a message of `consume` with a single topic can be committed")
        self._finish(message, commit={"group": page.group, "from": page.committed, "cursor": message.cursor})

    def _finish(self, message: Message, **fields: Json) -> None:
        if self._input:
            raise InvalidError("invalid_request", "a transaction has at most one input")
        self._input = message
        self._fields |= fields

    async def _run(self) -> None:
        if not (self._fields["messages"] or self._input):
            return

        page = self._input._page if self._input else None
        if isinstance(self._input, Job):
            self._input._is_in_transaction = True
        try:
            answer = await self._transport.call(Request("/transactions", self._fields))
        except BaseException as error:
            is_refusal = isinstance(error, InvalidError | AuthError | NotFoundError) or getattr(error, "code", "") == "id_reused"
            if page and not is_refusal:
                # The group's position is unknown, so a commit by this member could skip or repeat this input.
                page.is_lost = True
            raise

        self.receipts = [Receipt._parse(it | {"duplicate": answer.get("duplicate", False)}) for it in answer["receipts"]]
        if page and self._input:
            page.committed = self._fields["commit"]["cursor"]
            page.done = self._input._index + 1
        elif isinstance(self._input, Job):
            self._input._is_acknowledged = True


class AsyncTransaction(TransactionBuilder):
    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        if error is None:
            await self._run()


class Transaction(TransactionBuilder):
    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        if error is None:
            run(self._run())
