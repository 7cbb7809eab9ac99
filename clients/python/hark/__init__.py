"""The client of Hark: `Hark` for blocking code, and `AsyncHark` for asyncio.

Only `_blocking` and `_asyncio` do I/O. The other modules hold the protocol, and use either of them through `_runtime`.
"""

from ._asyncio import AsyncHark, AsyncProducer, AsyncSubscription, AsyncTransaction
from ._blocking import Hark, Producer, Subscription, Transaction
from ._errors import AuthError, ConflictError, HarkError, InvalidError, NotFoundError, Reject, TimedOutError, UnavailableError
from ._messages import Gap, Job, Message, Receipt

__all__ = [
    "AsyncHark",
    "AsyncProducer",
    "AsyncSubscription",
    "AsyncTransaction",
    "AuthError",
    "ConflictError",
    "Gap",
    "Hark",
    "HarkError",
    "InvalidError",
    "Job",
    "Message",
    "NotFoundError",
    "Producer",
    "Receipt",
    "Reject",
    "Subscription",
    "TimedOutError",
    "Transaction",
    "UnavailableError",
]
