"""Gives a user random rules, and compares what each door allows with a model of the manual."""

import argparse
import random
import signal
import sys
import tempfile
from collections import defaultdict
from dataclasses import asdict
from pathlib import Path
from urllib.parse import urlencode

import attempts
import processes
from policy import USER, Policy, random_rules
from servers import SingleNode
from tenant import Tenant
from waiting import expect

ROUNDS_PER_SEED = 2


def main() -> int:
    parser = argparse.ArgumentParser(prog="run", description=__doc__)
    parser.add_argument("program", type=Path, help="the hark program under test")
    parser.add_argument("--seed", type=int, default=0, help="the first seed")
    parser.add_argument("--seeds", type=int, default=40, help="the number of seeds")
    arguments = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with tempfile.TemporaryDirectory(prefix="hark-rights-") as directory:
        try:
            server = SingleNode(arguments.program.resolve(), Path(directory), "node").start("--kafka=off", "--mqtt=off")
            problems = run(server, range(arguments.seed, arguments.seed + arguments.seeds))
        finally:
            processes.kill_all()
    print(*problems[:20], f"{len(problems)} problems in {arguments.seeds} seeds", sep="\n")
    return 1 if problems else 0


def run(server: SingleNode, seeds: range) -> list[str]:
    server.node.token = (server.node.data / "admin.token").read_text().strip()
    server.hark("user", "add", USER, "--no-password")
    server.hark("acl", "allow", USER, "describe", "--cluster")
    token = server.hark("token", "add", "test", "--for", USER).strip()
    problems: list[str] = []
    verdicts = defaultdict[str, set[bool]](set)
    with Tenant(server.address, server.node.token) as admin, Tenant(server.address, token) as user:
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


sys.exit(main())
