"""python account.py NAME AMOUNT: deposits an amount, or withdraws a negative one for a fee. The balance stays at 0 or more."""

import sys

from hark import ConflictError, Hark

FEE = 1

hark = Hark()


def load(name: str) -> tuple[int, str | None]:
    """Replays the account's events. Returns its balance, and the version of its last event."""
    newest = hark.last("accounts", key=name, require_current=True)
    if newest is None:
        return 0, None

    balance = 0
    for event in hark.subscribe("accounts", key=name, start="earliest"):
        # A tombstone has deleted the account.
        balance = 0 if event.is_tombstone else balance + event.json()["amount"]
        if event.version == newest.version:
            break
    return balance, newest.version


def book(name: str, amount: int) -> str:
    amounts = {"deposited": amount} if amount >= 0 else {"withdrawn": amount, "charged": -FEE}
    events = [{"type": kind, "amount": it} for kind, it in amounts.items()]
    while True:
        balance, version = load(name)
        after = balance + sum(amounts.values())
        if after < 0:
            return f"refused: the balance is {balance}"
        try:
            hark.publish_if("accounts", *events, key=name, version=version)
            return f"the balance is {after}"
        except ConflictError:
            continue  # The decision rests on an outdated balance, so make it again.


print(book(sys.argv[1], int(sys.argv[2])))
