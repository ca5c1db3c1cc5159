"""Applies random commands to a store, and prints each with the state after it: ``python applied.py SEED COUNT``.

A program of its own, because ``PYTHONPATH`` says which version's store does it.
"""

from __future__ import annotations

import sys
from collections.abc import Callable
from random import Random
from typing import Any

try:
    from argosy_core.store.store import Store
except ModuleNotFoundError:  # an earlier release
    from brain import auth, kv, tree  # noqa: F401 - in version 0.1 they register their commands
    from brain.store import Store

NAMES = ("a", "b", "c")


def commands(random: Random) -> list[Callable[[], list[Any]]]:
    """A generator for each kind of command; there are few names, so that commands often conflict."""
    pick = random.choice

    def name() -> str:
        return pick(NAMES)

    def key() -> bytes:
        return b"/" + name().encode()

    def path() -> str:
        return "/tree/" + "/".join(name() for _ in range(random.randint(1, 3)))

    def ttl() -> int | None:
        return pick((None, 500, 50_000))

    def user() -> list[Any]:
        of = {"name": name()}
        return pick(
            (
                ["user_add", {**of, "hash": "h", "roles": [name()]}],
                ["user_password", {**of, "hash": pick(("x", "y"))}],
                ["user_roles", {**of, "roles": [name(), name()]}],
                ["user_grant", {**of, "role": name()}],
                ["user_revoke", {**of, "role": name()}],
                ["user_delete", of],
                ["user_add", {"name": "root", "hash": "h", "roles": ["root"]}],
                ["user_delete", {"name": "root"}],
            )
        )

    def role() -> list[Any]:
        of = {"name": name()}
        return pick(
            (
                ["role_add", of],
                ["role_delete", of],
                ["role_drop", of],
                ["role_sort", of],
                ["role_grant", {**of, "right": pick(("r", "w", "rw")), "key": key(), "end": pick((None, b"/z"))}],
                ["role_revoke", {**of, "key": key(), "end": pick((None, b"/z"))}],
                ["enable", {"secret": "s", "guest": pick((True, False))}],
                ["disable", {}],
            )
        )

    def lock() -> list[Any]:
        of = {"machine": name()}
        return pick(
            (
                ["acquire", {**of, "reason": "", "boot_id": "", "wait": pick((True, False))}],
                ["release", {**of, "token": 0, "force": pick((True, False))}],
                ["set_max", {"max_holders": random.randint(0, 3)}],
                ["forget", of],
                ["look", {}],
            )
        )

    return [
        lambda: ["put", key(), name().encode(), pick((0, 1, 2))],
        lambda: ["delete", key(), pick((None, b"/z"))],
        lambda: ["txn", [[key(), "version", "=", pick((0, 1))]], [["put", key(), b"yes"]], [["delete", key()]]],
        lambda: ["lease_grant", pick((1, 2)), pick((1_000, 100_000))],
        lambda: ["lease_revoke", [pick((1, 2))]],
        lambda: ["compact", random.randint(1, 50)],
        lambda: ["expire"],
        lambda: ["v2_set", path(), name().encode(), ttl(), pick((True, False, False))],
        lambda: ["v2_create", path(), name().encode(), ttl(), False, pick((True, False))],
        lambda: ["v2_update", path(), name().encode(), ttl(), False],
        lambda: ["v2_cas", path(), name().encode(), ttl(), name().encode(), 0, False],
        lambda: ["v2_delete", path(), pick((True, False)), pick((True, False))],
        lambda: ["v2_cad", path(), name().encode(), 0],
        lambda: ["auth", *user()],
        lambda: ["auth", *role()],
        lambda: ["lock", name(), *lock()],
    ]


def main(seed: int, count: int) -> None:
    random, store, now = Random(seed), Store(), 1_000
    makers = commands(random)
    for _ in range(count):
        now += random.randint(0, 200)
        command = random.choice(makers)()
        store.apply(now, command)
        print(command, store.revision, store.hash)


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))
