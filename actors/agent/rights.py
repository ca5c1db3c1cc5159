"""What an agent may read and change in the store: its own records and lease, and no more.

An agent that was broken into can lie about its own units; it cannot place one elsewhere, read another
machine's secrets, end its lease, change an application's key, or take part in a decision.  Pure, but
for the store, which knows the units and the lease of each machine.
"""

from __future__ import annotations

import json
import re
from functools import lru_cache
from typing import Any

import msgspec
from msgspec import to_builtins

from brain import kv, locks
from brain.store import OWN_PREFIX, Store, StoreError, prefix_end
from fleet.deploy.rollout import Phase
from fleet.records import (
    AGENTS,
    ALIVE,
    BY_UPDATER,
    LOCKS,
    MACHINES,
    ORDERS,
    PLACES,
    RELEASES,
    ROLLOUTS,
    ROLLOUTS_OF_RELEASES,
    SECRETS,
    STATES,
    TRUST,
    UPDATE_POLICY,
    UPDATES,
    VERSIONS,
    AliveRecord,
    MachineRecord,
    Orders,
    Record,
    StateRecord,
    UpdateStatus,
    key_of,
    names_in,
)
from fleet.unitfile import names, parser, secrets
from transport.handshake import AGENT

from ..leader.inventory import orders
from ..store_client import to_json
from .errors import NotAllowed

#: Ranges that every agent may read: leases of machines, releases, and the reboot lock.
_SHARED = (ALIVE, RELEASES, ROLLOUTS_OF_RELEASES, TRUST, UPDATES, UPDATE_POLICY, LOCKS, locks.SEMAPHORES)
#: Placements whose unit files are kept parsed, of all agents that ask here.
CLAIMS_MAX = 4_096
#: Agents whose own keys are remembered.
AGENTS_MAX = 16_384
#: Longest time to live of an agent's lease.
LEASE_MS_MAX = 60_000
#: Decisions on the reboot lock that a machine may ask for, for itself.
_LOCK_VERBS = ("acquire", "release", "phase")


@lru_cache(AGENTS_MAX)
def _own(agent: str) -> tuple[tuple[bytes, ...], tuple[bytes, ...]]:
    """Keys, and prefixes of keys, that belong to a machine."""
    me = agent.encode()
    return (MACHINES + me, ALIVE + me, UPDATES + me, ORDERS + me), (STATES + me + b"/",)


def check_range(agent: str, key: Any, end: Any) -> None:
    """Raise :class:`NotAllowed` unless an agent may read these keys."""
    if type(key) is not bytes or (end is not None and type(end) is not bytes):
        raise NotAllowed("a range is two keys")
    keys, prefixes = _own(agent)
    if end is None and (key.startswith(prefixes) or key in keys or key == key_of(AGENTS, agent) or secret_named(key)):
        return
    for prefix in (*_SHARED, *keys, *prefixes, key_of(PLACES, agent) + b"/"):
        if key.startswith(prefix) and (end is None or key < end <= prefix_end(prefix)):
            return
    raise NotAllowed(f"machine {agent} may not read {key.decode('utf-8', 'replace')}")


def is_own(agent: str, key: bytes) -> bool:
    """Whether a key belongs to a machine."""
    keys, prefixes = _own(agent)
    return key in keys or key.startswith(prefixes)


def secret_named(key: bytes) -> str:
    """The secret whose key this is; empty for any other key."""
    return key[len(SECRETS) :].decode("utf-8", "replace") if key.startswith(SECRETS) else ""


def _machine(store: Store, agent: str) -> parser.MachineSpecifiers:
    """What specifiers in unit files stand for on an agent."""
    alive = store.live.get(key_of(ALIVE, agent))
    about = json.loads(alive.value) if alive is not None else {}
    return parser.MachineSpecifiers(agent, about.get("name", ""), about.get("boot_id", ""))


@lru_cache(CLAIMS_MAX)
def _claims(unit: str, placement: bytes, machine: parser.MachineSpecifiers) -> tuple[bytes, frozenset[str]]:
    """The key that a placed unit is announced with, and the secrets and logins that its file names."""
    try:
        spec = parser.load(unit, json.loads(placement)["content"], machine)[0]
    except ValueError:
        return b"", frozenset()
    return spec.announcement.encode(), frozenset(parser.secret_names(spec))


def uses_secret(store: Store, agent: str, name: str) -> bool:
    """Whether the file of a unit that is placed on a machine names a secret, or an image of a login's registry."""
    prefix, machine = key_of(PLACES, agent) + b"/", _machine(store, agent)
    placed = {key[len(prefix) :].decode(): item.value for key, item in store.range(prefix, prefix_end(prefix))}
    if any(
        name in _claims(unit, value, machine)[1]
        for unit, value in placed.items()
        if b"Secret" in value or b"Image" in value  # reading a file for the first time takes long
    ):
        return True
    return secrets.is_login(name) and any(
        name in _claims(unit, file, machine)[1] for unit in placed for file in _next_files(store, unit)
    )


def _next_files(store: Store, unit: str) -> list[bytes]:
    """The file that a rollout brings a unit: its machine fetches the image before the unit is placed with it."""
    for owner in {unit, names.parse(unit).template} - {""}:
        item, kept = store.live.get(key_of(ROLLOUTS, owner)), store.live.get(key_of(VERSIONS, owner))
        if item is not None and kept is not None and not Phase((record := json.loads(item.value))["phase"]).is_over:
            return [to_json(version) for version in json.loads(kept.value) if version["hash"] == record["to"]]
    return []


def has_lease(store: Store, agent: str, lease: int, granted: int) -> bool:
    """Whether a lease is an agent's: the one that its ``alive`` key is bound to, or was ``granted`` to it just now."""
    held = store.leases.get(lease)
    return held is not None and (key_of(ALIVE, agent) in held.keys or (lease == granted and not held.keys))


def announces(store: Store, agent: str, key: bytes) -> bool:
    """Whether a unit that is placed on a machine is announced with this key."""
    prefix, machine = key_of(PLACES, agent) + b"/", _machine(store, agent)
    for place, item in store.range(prefix, prefix_end(prefix)):
        unit = names.parse(place[len(prefix) :].decode())
        is_named_so = key.endswith(f"/{unit.instance or unit.prefix}".encode())
        if is_named_so and _claims(unit.full, item.value, machine)[0] == key:
            return True
    return False


def permitted(store: Store, agent: str, command: list[Any], granted: int) -> list[Any]:
    """A command that :func:`check_command` let pass, as the agent may have it committed.

    What an agent does not decide about itself stays as it is: see :func:`_as_known`.  In a transaction, changes to
    keys of applications that are not its announcements are left out: it is late with them, and what it says of its
    units must be written all the same.  Raises :class:`NotAllowed` for another machine's lease, and when nothing is
    left; ``StoreError`` for a lease that does not exist.
    """
    if command[0] == "lease_revoke":
        if not all(has_lease(store, agent, lease, granted) for lease in command[1]):
            raise NotAllowed(f"machine {agent} may end its own lease only")
        return command
    if command[0] in ("put", "delete"):
        if not _may_write(store, agent, command, granted):
            raise NotAllowed(f"machine {agent} may not change {command[1].decode('utf-8', 'replace')}")
        if command[1].startswith(ORDERS) or (command[1].startswith(MACHINES) and command[1] not in store.live):
            raise NotAllowed(f"machine {agent} changes its orders, and registers, in a transaction")
        return _as_known(store, command)
    if command[0] != "txn":
        return command
    branches = [[step for step in branch if _may_write(store, agent, step, granted)] for branch in command[2:4]]
    if not any(branches) and any(command[2:4]):
        raise NotAllowed(f"machine {agent} may not change any of these keys")
    if any(step[1].startswith((MACHINES, ORDERS)) for step in branches[1]):
        raise NotAllowed(f"machine {agent} changes its record and its orders only if all comparisons hold")
    guards = [_unchanged(store, step[1]) for step in branches[0] if step[1].startswith((MACHINES, ORDERS))]
    return ["txn", [*command[1], *guards], [_as_known(store, step) for step in branches[0]], branches[1]]


def _unchanged(store: Store, key: bytes) -> list[Any]:
    """A comparison that holds as long as what :func:`_as_known` took from the store is still there."""
    item = store.live.get(key)
    if key.startswith(MACHINES):  # only an agent writes it, and its metadata stay the same
        return [key, "create", "=", item.create if item is not None else 0]
    return [key, "mod", "=", item.mod if item is not None else 0]


def _as_known(store: Store, step: list[Any]) -> list[Any]:
    """A write of an agent; fields that it may not decide are taken from the store.

    That is its role; its metadata, once it has joined, since units with secrets may be placed by them; and what an
    operator ordered.
    """
    key, item = step[1], store.live.get(step[1])
    if key.startswith(MACHINES):
        record = {**json.loads(step[2]), "role": AGENT}
        if item is not None:
            record["metadata"] = json.loads(item.value)["metadata"]
    elif key.startswith(ORDERS):
        known = orders(item)
        record = {**json.loads(step[2]), "metadata": known.metadata}
        if known.drain is not None and known.drain.by != BY_UPDATER:
            record["drain"] = to_builtins(known.drain)
    else:
        return step
    return [step[0], key, to_json(record), *step[3:]]


def _may_write(store: Store, agent: str, step: list[Any], granted: int) -> bool:
    key = step[1]
    lease = step[3] if step[0] == "put" and len(step) > 3 else 0
    if lease and lease not in store.leases:
        raise StoreError("lease_not_found", f"lease {lease:x} does not exist")
    if lease and not has_lease(store, agent, lease, granted):
        raise NotAllowed(f"machine {agent} may bind keys to its own lease only")
    if key.startswith(OWN_PREFIX):
        return True  # checked before
    if step[0] == "put":
        return bool(lease) and announces(store, agent, key)
    item = store.live.get(key)
    return item is None or has_lease(store, agent, item.lease, granted)


def check_command(agent: str, name_of_agent: str, command: Any) -> None:
    """Raise :class:`NotAllowed` unless an agent may have such a command committed; see also :func:`permitted`."""
    name = command[0] if type(command) is list and command else ""
    if name == "lease_grant":
        if len(command) != 3 or any(type(n) is not int for n in command[1:]) or command[2] > LEASE_MS_MAX:
            raise NotAllowed(f"a lease of an agent lasts at most {LEASE_MS_MAX} ms")
    elif name == "lease_revoke":
        if len(command) != 2 or type(command[1]) is not list or any(type(lease) is not int for lease in command[1]):
            raise NotAllowed("an agent ends leases by their numbers")
    elif name == "lock":
        _check_lock(name_of_agent, command)
    elif (name == "put" and len(command) >= 3 and _is_lease(command[3:])) or (name == "delete" and len(command) == 2):
        _check_write(agent, command[1])
        _check_record(name_of_agent, command)
    elif name == "txn" and len(command) >= 4 and all(type(part) is list for part in command[1:4]):
        if sum(map(len, command[1:4])) > kv.TXN_TOTAL_MAX:
            raise NotAllowed(f"a transaction holds at most {kv.TXN_TOTAL_MAX} comparisons and operations")
        for compare in command[1]:
            if type(compare) is not list or len(compare) != 4:
                raise NotAllowed("a comparison of an agent is about one key")
            if type(compare[0]) is bytes and secret_named(compare[0]):
                raise NotAllowed("an agent compares no secrets: it could guess them")
            check_range(agent, compare[0], None)
            if compare[1] == "lease":
                raise NotAllowed("an agent compares no leases: it could find out those of others")
        for step in (*command[2], *command[3]):
            if type(step) is not list or len(step) < 2 or step[0] not in ("put", "delete"):
                raise NotAllowed("a transaction of an agent puts and deletes")
            if step[0] == "delete" and len(step) > 2:
                raise NotAllowed("an agent deletes single keys")
            if not _is_lease(step[3:]):
                raise NotAllowed("a lease is a number")
            _check_write(agent, step[1])
            _check_record(name_of_agent, step)
    else:
        raise NotAllowed(f"an agent may not have {name!r} committed")


def _is_lease(rest: list[Any]) -> bool:
    """Whether what follows a key and its value is nothing, or a lease's number."""
    return not rest or (len(rest) == 1 and type(rest[0]) is int)


#: Larger numbers overflow where others reckon with them, and later times (the year 10000) have no date.
NUMBERS_MAX, TIMES_MAX = 2**63, 253_402_300_800
#: What an agent writes of itself.  Every voter reads these records: one that cannot be read would end them all.
_RECORDS: dict[bytes, type[Record]] = {
    MACHINES: MachineRecord,
    ALIVE: AliveRecord,
    STATES: StateRecord,
    UPDATES: UpdateStatus,
    ORDERS: Orders,
}


#: Where a number begins that may be too large: one with an exponent, or with 19 digits.
_MAYBE_LARGE = re.compile(rb"[:,\[]\s*-?[\d.]*(?:\d{19}|[eE])")


def _record(kind: type[Record], value: Any) -> Record:
    """A record as others will read it; raises ``ValueError`` and ``TypeError``."""
    if type(value) is bytes and _MAYBE_LARGE.search(value) is None:
        return kind.load(value)  # strict: it refuses NaN, too
    # parse_constant refuses NaN
    fields = json.loads(value, parse_constant=int, parse_float=_number, parse_int=_number)
    return msgspec.convert(fields, kind)


def _number(text: str) -> Any:
    """A number in JSON; raises ``ValueError`` for one that is too large."""
    number = json.loads(text)  # not declared as float: compiled code would convert an integer
    if abs(number) >= NUMBERS_MAX:
        raise ValueError("the number is too large")
    return number


def _check_record(name: str, step: list[Any]) -> None:
    """Raise :class:`NotAllowed` for a record of a machine that others could not read, or that has another's name."""
    key = step[1]
    kind = next((kind for prefix, kind in _RECORDS.items() if key.startswith(prefix)), None)
    if kind is None or (step[0] == "delete" and key.startswith(STATES)):
        return
    if step[0] == "delete":
        raise NotAllowed("an agent does not delete its own record: it could not be removed any more")
    try:
        if key.startswith(STATES):
            names.parse(names_in(STATES, key)[1])
        record = _record(kind, step[2])
        fits = all(0 <= getattr(record, time, 0) < TIMES_MAX for time in ("since", "certificate_end"))
    except (ValueError, TypeError, RecursionError):
        fits = False
    if not fits or (isinstance(record, (MachineRecord, AliveRecord)) and record.name != name):
        raise NotAllowed(f"{key!r}: not a record of machine {name}")


def _check_write(agent: str, key: Any) -> None:
    if type(key) is not bytes:
        raise NotAllowed("a key is bytes")
    keys, prefixes = _own(agent)
    may_be_announcement = not key.startswith(OWN_PREFIX) and not key.startswith(locks.SEMAPHORES)
    if key not in keys and not key.startswith(prefixes) and not may_be_announcement:
        raise NotAllowed(f"machine {agent} may not change {key.decode('utf-8', 'replace')}")


def _check_lock(name: str, command: list[Any]) -> None:
    if len(command) != 4 or command[2] not in _LOCK_VERBS or type(command[3]) is not dict:
        raise NotAllowed("an agent may acquire the lock, release it, and set its phase")
    if command[3].get("machine") != name:
        raise NotAllowed(f"machine {name} asks for the lock for itself")
    if command[3].get("force"):
        raise NotAllowed("an agent may not force a lock open")
