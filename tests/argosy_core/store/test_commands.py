"""Each constructor writes the bytes that hosts of every version expect in the log, and each view reads them back."""

from __future__ import annotations

import inspect
from typing import Any

import pytest

from argosy_core.store import codec, commands
from argosy_core.store.commands import Options
from argosy_core.store.store import COMMANDS

K, V, E = b"k", b"v", b"l"
PUT, GUARD = commands.put(K, V), commands.absent(K)
RAW_PUT, RAW_GUARD = ["put", K, V], [K, "version", "=", 0]
VOTERS = ["a", "b"]

#: (constructor, what it returns, the list in the log).  Never change the last column: logs contain it.
CASES: list[tuple[str, list[Any], list[Any]]] = [
    ("put", commands.put(K, V), ["put", K, V]),
    ("put_leased", commands.put_leased(K, V, 7), ["put", K, V, 7]),
    ("put_leased", commands.put_leased(K, None, None), ["put", K, None, None]),
    ("with_value", commands.with_value(PUT, E), ["put", K, E]),
    ("with_value", commands.with_value(commands.put_leased(K, V, 7), E), ["put", K, E, 7]),
    ("delete", commands.delete(K), ["delete", K]),
    ("delete_range", commands.delete_range(K, E), ["delete", K, E]),
    ("delete_range", commands.delete_range(K, None), ["delete", K, None]),
    ("client_delete", commands.client_delete(K, E), ["delete", K, E, True]),
    ("get", commands.get(K), ["range", K, None]),
    (
        "get",
        commands.get(K, E, Options(1, 2, "ascend", "mod", False, 3, 4, 5, 6, True)),
        ["range", K, E, [1, 2, "ascend", "mod", False, 3, 4, 5, 6, True]],
    ),
    ("txn", commands.txn([GUARD], [PUT]), ["txn", [RAW_GUARD], [RAW_PUT], []]),
    ("txn", commands.txn((), (), (PUT,)), ["txn", [], [], [RAW_PUT]]),
    ("client_txn", commands.client_txn([GUARD], [], [PUT]), ["txn", [RAW_GUARD], [], [RAW_PUT], True]),
    ("long_txn", commands.long_txn([GUARD], [], [PUT], 7), ["long_txn", [RAW_GUARD], [], [RAW_PUT], True, 7]),
    ("compare", commands.compare(K, "value", "!=", V), [K, "value", "!=", V]),
    ("compare_range", commands.compare_range(K, E, "lease", ">", 7), [K, "lease", ">", 7, E]),
    ("modified_at", commands.modified_at(K, 7), [K, "mod", "=", 7]),
    ("created_at", commands.created_at(K, 7), [K, "create", "=", 7]),
    ("absent", commands.absent(K), [K, "version", "=", 0]),
    ("compact", commands.compact(7), ["compact", 7]),
    ("compact", commands.compact(7, inclusive=True), ["compact", 7, True]),
    ("set_history", commands.set_history(7, 8), ["history", 7, 8]),
    ("lease_grant", commands.lease_grant(7, 8), ["lease_grant", 7, 8]),
    ("lease_extend", commands.lease_extend([7], 8), ["lease_extend", [7], 8]),
    ("lease_revoke", commands.lease_revoke([7]), ["lease_revoke", [7]]),
    ("client_lease_revoke", commands.client_lease_revoke([7]), ["lease_revoke", [7], True]),
    ("v2_set", commands.v2_set("/p", V, None, False), ["v2_set", "/p", V, None, False]),
    ("v2_set", commands.v2_set("/p", V, 7, True, False), ["v2_set", "/p", V, 7, True, False]),
    ("v2_create", commands.v2_create("/p", V, 7, False, True), ["v2_create", "/p", V, 7, False, True]),
    ("v2_update", commands.v2_update("/p", V, 7, True), ["v2_update", "/p", V, 7, True]),
    ("v2_compare_and_swap", commands.v2_compare_and_swap("/p", V, 7, E, 8, True), ["v2_cas", "/p", V, 7, E, 8, True]),
    ("v2_delete", commands.v2_delete("/p", True, False), ["v2_delete", "/p", True, False]),
    ("v2_compare_and_delete", commands.v2_compare_and_delete("/p", V, 7), ["v2_cad", "/p", V, 7]),
    ("expire", commands.expire(), ["expire"]),
    (
        "locksmith",
        commands.locksmith(commands.v2_delete("/p", False, False)),
        ["locksmith", ["v2_delete", "/p", False, False]],
    ),
    (
        "lock_acquire",
        commands.lock_acquire("g", "m", reason="r", boot_id="b", wait=True, by="y", via="v", voters=VOTERS),
        [
            "lock",
            "g",
            "acquire",
            {"machine": "m", "reason": "r", "boot_id": "b", "wait": True, "by": "y", "via": "v", "voters": VOTERS},
        ],
    ),
    (
        "lock_release",
        commands.lock_release("g", "m", token=7, force=False, by="y", voters=VOTERS),
        ["lock", "g", "release", {"machine": "m", "token": 7, "force": False, "by": "y", "voters": VOTERS}],
    ),
    (
        "lock_set_phase",
        commands.lock_set_phase("g", "m", token=7, phase="p", deadline_s=8, voters=VOTERS),
        [
            "lock",
            "g",
            "phase",
            {"machine": "m", "token": 7, "phase": "p", "deadline_s": 8, "by": "m", "voters": VOTERS},
        ],
    ),
    (
        "lock_set_max",
        commands.lock_set_max("g", 7, by="y", voters=VOTERS),
        ["lock", "g", "set_max", {"max_holders": 7, "by": "y", "voters": VOTERS}],
    ),
    ("lock_forget", commands.lock_forget("g", "m"), ["lock", "g", "forget", {"machine": "m"}]),
    (
        "lock_reconcile",
        commands.lock_reconcile("g", by="y", voters=VOTERS),
        ["lock", "g", "look", {"voters": VOTERS, "by": "y"}],
    ),
    ("auth", commands.auth(commands.role_add("r")), ["auth", "role_add", {"name": "r"}]),
    (
        "auth_batch",
        commands.auth_batch([commands.role_add("r")]),
        ["auth", "all", {"changes": [["role_add", {"name": "r"}]]}],
    ),
    ("auth_enable", commands.auth_enable("s", True), ["enable", {"secret": "s", "guest": True}]),
    ("auth_disable", commands.auth_disable(), ["disable", {}]),
    ("user_add", commands.user_add("u", "h"), ["user_add", {"name": "u", "hash": "h"}]),
    ("user_add", commands.user_add("u", "h", []), ["user_add", {"name": "u", "hash": "h", "roles": []}]),
    ("user_delete", commands.user_delete("u"), ["user_delete", {"name": "u"}]),
    ("user_set_password", commands.user_set_password("u", "h"), ["user_password", {"name": "u", "hash": "h"}]),
    ("user_set_roles", commands.user_set_roles("u", ["r"]), ["user_roles", {"name": "u", "roles": ["r"]}]),
    ("user_grant", commands.user_grant("u", "r"), ["user_grant", {"name": "u", "role": "r"}]),
    ("user_revoke", commands.user_revoke("u", "r"), ["user_revoke", {"name": "u", "role": "r"}]),
    ("role_add", commands.role_add("r"), ["role_add", {"name": "r"}]),
    ("role_delete", commands.role_delete("r"), ["role_delete", {"name": "r"}]),
    ("role_drop", commands.role_drop("r"), ["role_drop", {"name": "r"}]),
    ("role_sort", commands.role_sort("r"), ["role_sort", {"name": "r"}]),
    (
        "role_grant",
        commands.role_grant("r", "w", K, E),
        ["role_grant", {"name": "r", "right": "w", "key": K, "end": E}],
    ),
    ("role_revoke", commands.role_revoke("r", K, E), ["role_revoke", {"name": "r", "key": K, "end": E}]),
    (
        "role_revoke",
        commands.role_revoke("r", K, E, "w"),
        ["role_revoke", {"name": "r", "right": "w", "key": K, "end": E}],
    ),
]


def fields(view: Any, names: str) -> tuple[Any, ...]:
    return tuple(getattr(view, name) for name in names.split())


@pytest.mark.parametrize(("name", "made", "logged"), CASES, ids=[case[0] for case in CASES])
def test_a_constructor_writes_the_bytes_of_earlier_versions(name: str, made: list[Any], logged: list[Any]) -> None:
    assert made == logged  # lists, not tuples: a command may be applied without being encoded
    assert codec.encode(made) == codec.encode(logged)  # also the order of keys, and True against 1


def test_the_encoding_of_a_command_is_fixed() -> None:
    encoded = codec.encode(commands.txn([commands.modified_at(K, 7)], [commands.put_leased(K, V, None)]))
    assert encoded == b"\x84ctxn\x81\x84Akcmoda=\x07\x81\x84cputAkAv\xf6\x80"


def test_every_constructor_is_pinned() -> None:
    functions = {
        name
        for name, value in vars(commands).items()
        if inspect.isroutine(value) and value.__module__ == commands.__name__
    }
    assert functions - {"name_of", "key_of"} == {name for name, _, _ in CASES}


def test_every_command_of_the_store_has_a_constructor_whose_arguments_it_accepts() -> None:
    made = [command for _, command, _ in CASES if command[0] in COMMANDS]
    assert {commands.name_of(command) for command in made} == set(COMMANDS)
    assert [command for command in made if not COMMANDS[command[0]].accepts(command[1:])] == []


def test_views_read_what_constructors_write() -> None:
    options = Options(limit=3)
    assert commands.key_of(PUT) == K
    assert fields(commands.PutView(commands.put_leased(K, V, 7)), "key value lease") == (K, V, 7)
    assert fields(commands.DeleteView(commands.client_delete(K, E)), "key end") == (K, E)
    assert fields(commands.GetView(commands.get(K, E, options)), "key end options") == (K, E, options)
    transaction = commands.TxnView(commands.txn([GUARD], [PUT, PUT]))
    assert fields(transaction, "compares success failure size") == ([GUARD], [PUT, PUT], [], 3)
    compare = commands.CompareView(commands.compare_range(K, E, "mod", "<", 7))
    assert fields(compare, "key end target operator operand") == (K, E, "mod", "<", 7)
    assert fields(commands.LeaseGrantView(commands.lease_grant(7, 8)), "lease ttl_ms") == (7, 8)
    assert commands.LeaseRevokeView(commands.lease_revoke([7])).leases == [7]
    lock = commands.LockView(commands.lock_forget("g", "m"))
    assert fields(lock, "group verb arguments") == ("g", "forget", {"machine": "m"})
    assert fields(commands.AuthView(commands.auth(commands.auth_disable())), "verb arguments") == ("disable", {})


def test_views_fill_in_arguments_that_were_left_out() -> None:
    assert commands.PutView(PUT).lease == 0
    assert commands.DeleteView(commands.delete(K)).end is None
    assert commands.CompareView(GUARD).end is None
    assert fields(commands.GetView(["range", K]), "end options") == (None, Options())
