"""The client of Hark: `Hark` for blocking code, and `AsyncHark` for asyncio. The entry point of the source is `_client`."""

import pkgutil

from ._client import AsyncHark, Hark
from ._errors import AuthError, ConflictError, HarkError, InvalidError, NotFoundError, Reject, TimedOutError, UnavailableError
from ._messages import Gap, Job, Message, Receipt
from ._producer import AsyncProducer, Producer
from ._reading import AsyncSubscription, Subscription
from ._transactions import AsyncTransaction, Transaction

# The generated code for gRPC is `hark.v1`, in another directory of `sys.path`.
__path__ = pkgutil.extend_path(__path__, __name__)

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
