"""Random rules for one user, tried through all doors."""

import random
from collections import defaultdict
from dataclasses import asdict
from urllib.parse import urlencode

from tests.harktest.cluster import SingleNode
from tests.harktest.options import OPTIONS
from tests.harktest.suite import Suite
from tests.harktest.waiting import expect
from tests.harktest.world import World

from . import attempts
from .policy import USER, Policy, random_rules
from .tenant import Tenant

ROUNDS_PER_SEED = 2
SEEDS = 40


def all_doors_follow_random_rules(world: World) -> None:
    first = OPTIONS.seed or 0
    server = world.new_node("node").start("--kafka=off", "--mqtt=off")
    problems = find_problems(server, range(first, first + (OPTIONS.seeds or SEEDS)))
    assert not problems, "\n".join([f"{len(problems)} problems", *problems[:20]])


Suite("rights", World, at_once=1).add(all_doors_follow_random_rules, all_doors_follow_random_rules)


def find_problems(server: SingleNode, seeds: range) -> list[str]:
    admin_token = server.node.use_admin_token()
    server.hark("user", "add", USER, "--no-password")
    server.hark("acl", "allow", USER, "describe", "--cluster")
    token = server.hark("token", "add", "test", "--for", USER).strip()
    problems: list[str] = []
    verdicts = defaultdict[str, set[bool]](set)
    with Tenant(server.address, admin_token) as admin, Tenant(server.address, token) as user:
        owners = attempts.prepare(server, admin)
        for seed in seeds:
            dice = random.Random(seed)
            policy = Policy(random_rules(dice), owners)
            for rule in policy.rules:
                expect(admin.http("/admin/acls", asdict(rule)), True, "a new rule")
            for _ in range(ROUNDS_PER_SEED):
                for what, (send, is_allowed) in attempts.choose(dice, user, policy).items():
                    verdicts[what.partition(":")[0]].add(is_allowed)
                    if send() != is_allowed:
                        rules = "; ".join(" ".join(asdict(it).values()) for it in policy.rules)
                        problems.append(f"seed {seed}: {what} was {'refused' if is_allowed else 'allowed'} with: {rules}")
            for rule in policy.rules:
                expect(admin.http(f"/admin/acls?{urlencode(asdict(rule))}", method="DELETE"), True, "the removal of a rule")
    # A single seed repeats a failure, and cannot try everything.
    return problems + [f"{way} always had the verdict {it}" for way, it in verdicts.items() if len(it) < 2 <= len(seeds)]
