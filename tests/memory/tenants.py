"""Without any quota, one tenant takes all that it can through one door, and another works through all doors without an error.

docs/quotas.md says what must hold. A failure does not end the case, so that one run shows all of them.
"""

import time
from concurrent.futures import ThreadPoolExecutor, wait
from functools import partial

from tests.harktest.waiting import Failure, expect

from . import greedy, modest
from .flood import Check, expect_between
from .greedy import Greedy, Step
from .node import MIB, LimitedNode
from .suite import add
from .users import User

PAUSE_S = 0.5
# A real client would report an error by then. It is the default `request.timeout.ms` of Kafka's clients.
TASK_S_MAX = 30


def add_users(node: LimitedNode) -> tuple[User, User]:
    """Returns the greedy and the modest user."""
    with node.connect() as admin:
        admin.headers = [f"authorization: Bearer {node.use_admin_token()}"]
        # For the light client until it has a token, and the metrics.
        admin.post("/admin/acls", principal="anonymous", effect="allow", operation="all", resource="topic", name="light")
        admin.post("/admin/acls", principal="anonymous", effect="allow", operation="describe", resource="cluster")
        admin.post("/admin/users", name="root", password="a long password", admin=True)
        # The light client must not stay `anonymous`, which floods too.
        node.login = [f"authorization: Bearer {admin.post('/admin/users/root/tokens', name='t', expires_in_ms=None)['token']}"]
        admin.post("/admin/topics", name=modest.TOPIC, partitions=1)
        return User(node, admin, "greedy"), User(node, admin, "modest")


def tenants(door: str, node: LimitedNode) -> Check:
    user, other = add_users(node)
    first = Greedy(user)
    _expect_work(other)

    with first.held:
        failed = [it for it in greedy.STEPS[door] if not _passes(it, first, other)]
    if (last := greedy.LAST_STEPS.get(door)) and not _passes(last, first, other):
        failed.append(last)
    expect([it.take.__name__ for it in failed], [], "failed steps")
    return partial(_expect_work, other)


def _passes(step: Step, first: Greedy, other: User) -> bool:
    """The other tenant works throughout the step, and once more when the first has all that it can get."""
    node, started, taken = other.node, time.monotonic(), 0
    errors: dict[str, str] = {}
    times: list[tuple[float, str]] = []
    with ThreadPoolExecutor(1) as pool:
        taking = pool.submit(step.take, first)
        while wait([taking], PAUSE_S).not_done:
            errors = _work(other, times) | errors
    try:
        taken = taking.result()
        if step.budget:
            full = {it["name"]: it["largest_user"] for it in node.get("/admin/quotas/usage")["budgets"] if it["full"]}
            expect(full.get(step.budget), first.user.name, f"the largest user of the full budget {step.budget}")
    except (OSError, Failure) as error:
        errors[first.user.name] = repr(error)
    errors = _work(other, times) | errors

    slowest_s, slowest = max(times, default=(0, "none"))
    figures = f"{time.monotonic() - started:3.0f} s, peak {node.peak_bytes // MIB:3} MiB, {taken} accepted"
    print(
        f"  {'FAILED' if errors else 'ok':6} {step.take.__name__:18} {figures}, slowest {slowest} {slowest_s:.1f} s", flush=True
    )
    for who, text in errors.items():
        print(f"         {who}: {text[:300]}", flush=True)
    node.check_alive()
    return not errors


def _work(user: User, times: list[tuple[float, str]]) -> dict[str, str]:
    """Does each task once, adds its duration to `times`, and returns the errors."""
    errors = {}
    for task in modest.TASKS:
        started = time.monotonic()
        try:
            task(user)
            times.append((time.monotonic() - started, task.__name__))
            expect_between(round(times[-1][0]), 0, TASK_S_MAX, "seconds")
        except (OSError, Failure) as error:
            errors[f"{user.name} in {task.__name__}"] = repr(error)
    return errors


def _expect_work(user: User) -> None:
    expect(_work(user, []), {}, "the other tenant's errors")


for door in greedy.STEPS:
    add(tenants, door, door)
