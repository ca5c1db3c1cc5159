"""The reboot lock: a counting semaphore with holders, a queue and fencing tokens.

Pure: a decision takes the state of a group and returns the next one.  Every peer makes it when it applies
the command, so clients never read, change and write back, and cannot race.  The number of free slots is
derived, never stored.

locksmith, the reboot manager of CoreOS, keeps the same lock under its own key and in its own format
(:func:`semaphore`).  Its changes are taken over when they are applied, or else before the next decision
(:func:`merged`).  Every change made here is written to both records, in one revision.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any
from urllib.parse import quote_plus

from msgspec import UNSET, Struct, UnsetType, to_builtins
from msgspec import json as typed_json
from msgspec.structs import replace

from .commands import Command, LockView
from .keyspace import OWN_PREFIX, Keyspace, StoreError, prefix_end

#: Machines that may wait in one group.
QUEUE_MAX = 10_000
#: Highest number of holders a group may allow.
HOLDERS_MAX = 1_000
#: Seconds after which a holder counts as overdue (it still holds).
DEADLINE_S = 900
#: Entries of a group's history.
HISTORY_MAX = 50
#: Where the groups are stored.
LOCKS_PREFIX = OWN_PREFIX + b"locks/"
#: Where locksmith keeps its record.
SEMAPHORES = b"/coreos.com/updateengine/rebootlock/"
#: ``by`` for update agents that use the FleetLock protocol.
FLEET_LOCK = "FleetLock"
#: The phase of a holder that is about to go down.
REBOOTING = "rebooting"
#: With fewer voters, the quorum is lost whenever one is down: there is nothing to guard.
GUARDED_VOTERS_MIN = 3
_GROUP = re.compile(r"[a-zA-Z0-9.-]{1,64}")

Machines = Callable[[], set[str]]


class Holder(Struct, frozen=True):
    """A machine that holds a slot; ``token`` fences it."""

    token: int
    boot_id: str
    reason: str
    since_ms: int
    deadline_s: int  # counted from ``since_ms``
    phase: str
    by: str | UnsetType = UNSET  # who asked for it; the first version did not store that


class Waiter(Struct, frozen=True):
    """A machine in the queue."""

    machine: str
    reason: str
    boot_id: str
    since_ms: int
    via: str | UnsetType = UNSET  # the machine whose host waits for the answer
    by: str | UnsetType = UNSET


class Entry(Struct, frozen=True):
    """Something that happened in a group."""

    at_ms: int
    event: str
    machine: str
    detail: str
    by: str


class Group(Struct, frozen=True):
    """The state of a group; a new one has one slot."""

    group: str
    max: int = 1
    holders: dict[str, Holder] = {}  # by machine
    queue: tuple[Waiter, ...] = ()
    history: tuple[Entry, ...] = ()

    @property
    def available(self) -> int:
        """Free slots; negative when ``max`` was set below the number of holders."""
        return self.max - len(self.holders)

    def without_waiter(self, machine: str) -> Group:
        """A copy without a machine in the queue."""
        return replace(self, queue=tuple(waiter for waiter in self.queue if waiter.machine != machine))

    def without_holder(self, machine: str) -> Group:
        """A copy in which a machine holds no slot."""
        return replace(self, holders={name: holder for name, holder in self.holders.items() if name != machine})

    def with_holder(self, machine: str, holder: Holder) -> Group:
        """A copy in which a machine holds a slot."""
        return replace(self, holders={**self.holders, machine: holder})

    def noted(self, now_ms: int, event: str, machine: str, detail: str, by: str) -> Group:
        """A copy with one more entry in its history."""
        return replace(self, history=(*self.history, Entry(now_ms, event, machine, detail, by))[-HISTORY_MAX:])

    def granted(self, asked: Waiter, token: int, now_ms: int) -> Group:
        """A copy in which a machine has been granted a slot and no longer waits."""
        by = asked.by or ""
        holder = Holder(token, asked.boot_id, asked.reason, now_ms, DEADLINE_S, "held", by)
        group = self.without_waiter(asked.machine).with_holder(asked.machine, holder)
        return group.noted(now_ms, "granted", asked.machine, asked.reason, by)


class LockError(StoreError):
    """A refused lock command; ``code`` is stable."""


def check_group(group: str) -> None:
    """Raise :class:`LockError` unless ``group`` is a legal name."""
    if not _GROUP.fullmatch(group):
        raise LockError("lock_group", f"lock group {group!r}: letters, digits, '.' and '-', at most 64 of them")


def load(value: bytes | None, group: str) -> Group:
    """A group from its stored form; None for a new one."""
    return typed_json.decode(value, type=Group) if value is not None else Group(group)


def dump(group: Group) -> bytes:
    """The stored form of a group.  Every version writes the same bytes: the stores of a cluster are compared."""
    return json.dumps(to_builtins(group), sort_keys=True, separators=(",", ":")).encode()


# -- locksmith's record ------------------------------------------------------------------------------


def semaphore_key(group: str) -> bytes:
    """The key of locksmith's record of a group."""
    return SEMAPHORES + (b"semaphore" if group == "default" else f"groups/{quote_plus(group)}/semaphore".encode())


def group_of(key: bytes) -> str:
    """The group to which the key of a locksmith record belongs; empty for other keys."""
    if not key.startswith(SEMAPHORES):
        return ""
    name = key.removeprefix(SEMAPHORES + b"groups/").removesuffix(b"/semaphore").decode("utf-8", "replace")
    group = "default" if key == semaphore_key("default") else name
    return group if _GROUP.fullmatch(group) and semaphore_key(group) == key else ""


def semaphore(group: Group) -> bytes:
    """A group in locksmith's format."""
    record = {"semaphore": group.available, "max": group.max, "holders": sorted(group.holders)}
    return json.dumps(record, separators=(",", ":")).encode()


def merged(group: Group, value: bytes, revision: int, now_ms: int) -> Group:
    """A group with the changes in locksmith's record; an invalid record is ignored."""
    if value == semaphore(group):
        return group
    try:
        seen = json.loads(value)
        most = seen["max"]
        names = seen["holders"] or []
    except ValueError, KeyError, TypeError:
        return group
    if not isinstance(names, list) or len(names) > QUEUE_MAX or not all(isinstance(n, str) and n for n in names):
        return group
    if type(most) is not int or not 0 <= most <= HOLDERS_MAX:
        return group
    if most != group.max:
        group = replace(group, max=most).noted(now_ms, "max", "", f"{group.max} becomes {most}", "locksmith")
    for machine in sorted(set(group.holders) - set(names)):
        group = group.without_holder(machine).noted(now_ms, "released", machine, "", "locksmith")
    for machine in sorted(set(names) - set(group.holders)):
        group = group.granted(Waiter(machine, "locksmith", "", 0, by="locksmith"), revision, now_ms)
    return group


def current(find: Callable[[bytes], Any], key: bytes, group: str, now_ms: int) -> Group:
    """The current state of a group: what is stored under ``key``, with locksmith's changes.

    ``find`` gives the item of a key, or None.
    """
    stored = find(key)
    shown = find(semaphore_key(group))
    state = load(stored.value if stored is not None else None, group)
    return merged(state, shown.value, shown.mod, now_ms) if shown is not None else state


# -- decisions ---------------------------------------------------------------------------------------


def quorum_refusal(group: Group, machine: str, voters: list[str], alive: Machines, elsewhere: Machines) -> str:
    """Why a voter may not go down now; empty if it may.

    Holders count as down, and so do machines without a lease.  ``elsewhere``: holders of other groups.
    """
    if machine not in voters or len(voters) < GUARDED_VOTERS_MIN:
        return ""
    down = (set(voters) - alive()) | ((set(group.holders) | elsewhere()) & set(voters)) | {machine}
    left = len(voters) - len(down)
    needed = len(voters) // 2 + 1
    if left >= needed:
        return ""
    return (
        f"quorum: {needed} of {len(voters)} voters must stay up; with {', '.join(sorted(down))} down there are {left}"
    )


@dataclass(frozen=True, slots=True)
class Decision:
    """One decision about a group.  Its methods are the verbs of a lock: each returns the next state and the answer."""

    group: Group
    token: int  # the revision of this decision, and the fencing token of its grants
    now_ms: int
    alive: Machines  # names of the machines that hold their lease
    elsewhere: Machines  # holders of other groups
    by: str = ""  # who asks
    via: str = ""  # through which machine
    voters: tuple[str, ...] = ()

    def _refusal(self, group: Group, machine: str) -> str:
        return quorum_refusal(group, machine, list(self.voters), self.alive, self.elsewhere)

    def acquire(self, machine: str, reason: str, boot_id: str, wait: bool) -> tuple[Group, dict[str, Any]]:
        """Take a slot, or join the queue."""
        group = self.group
        if not machine:
            raise LockError("lock_machine", "a lock needs the name of the machine that takes it")
        held = group.holders.get(machine)
        if held is not None:  # idempotent: the holder gets the same token again
            return group, {"granted": True, "token": held.token}
        refused = self._refusal(group, machine)
        asked = Waiter(machine, reason, boot_id, self.now_ms, self.via, self.by)
        if group.available > 0 and not refused and self._is_first(machine):
            return group.granted(asked, self.token, self.now_ms), {"granted": True, "token": self.token}
        why = {"quorum": refused} if refused and group.available > 0 else {}
        if not wait:
            return group, {"granted": False, "position": 0, "holders": sorted(group.holders), **why}
        waiting = [waiter.machine for waiter in group.queue]
        if machine in waiting:
            return group, {"granted": False, "position": waiting.index(machine) + 1, **why}
        if len(waiting) >= QUEUE_MAX:
            raise LockError("lock_queue", f"queue_max: {QUEUE_MAX} machines wait for this lock already")
        return replace(group, queue=(*group.queue, asked)), {"granted": False, "position": len(waiting) + 1, **why}

    def _is_first(self, machine: str) -> bool:
        """Whether no machine ahead of this one in the queue could be granted a slot now."""
        for waiter in self.group.queue:
            if waiter.machine == machine:
                return True
            if not self._refusal(self.group, waiter.machine):
                return False
        return True

    def _promote(self, group: Group) -> Group:
        """Grant free slots in the order of the queue, except to machines that the quorum needs."""
        for waiter in group.queue:
            if group.available <= 0:
                break
            if not self._refusal(group, waiter.machine):
                group = group.granted(waiter, self.token, self.now_ms)
        return group

    def release(self, machine: str, token: int, force: bool) -> tuple[Group, dict[str, Any]]:
        """Release a slot, or leave the queue.

        FleetLock has no tokens: its clients release only slots that were taken through it.
        """
        group = self.group
        held = group.holders.get(machine)
        if held is None:  # releasing a slot that is not held is no error
            waiter = next((waiter for waiter in group.queue if waiter.machine == machine), None)
            is_ours = waiter is not None and (self.by != FLEET_LOCK or waiter.by == FLEET_LOCK)
            return group.without_waiter(machine) if is_ours else group, {"released": False}
        if self.by == FLEET_LOCK and held.by != FLEET_LOCK:
            return group, {"released": False}
        if not force and token != held.token:
            given = f"not {token}" if token else "and no token was given"
            option = "" if group.group == "default" else f" --group {group.group}"
            raise LockError(
                "lock_token",
                f"{machine} holds this lock with token {held.token}, {given}; "
                f"'argosy lock release {machine}{option} --token {held.token}' releases it",
            )
        detail = "by force" if token != held.token else ""
        left = group.without_holder(machine).noted(self.now_ms, "released", machine, detail, self.by)
        return self._promote(left), {"released": True}

    def set_max(self, max_holders: int) -> tuple[Group, dict[str, Any]]:
        """Change the number of slots; whoever holds one keeps it."""
        if not 0 <= max_holders <= HOLDERS_MAX:
            raise LockError("lock_max", f"max: a number from 0 to {HOLDERS_MAX}, not {max_holders}")
        old = self.group.max
        answer = {"old_max": old, "max": max_holders}
        if old == max_holders:
            return self.group, answer
        changed = replace(self.group, max=max_holders)
        return self._promote(changed.noted(self.now_ms, "max", "", f"{old} becomes {max_holders}", self.by)), answer

    def forget(self, machine: str) -> tuple[Group, dict[str, Any]]:
        """Remove a machine that has left the cluster from the holders and the queue."""
        left = self.group.without_holder(machine).without_waiter(machine)
        if left == self.group:
            return self.group, {"released": False}
        if machine in self.group.holders:
            left = left.noted(self.now_ms, "released", machine, "it left the cluster", self.by)
        return self._promote(left), {"released": True}

    def phase(self, machine: str, token: int, phase: str, deadline_s: int) -> tuple[Group, dict[str, Any]]:
        """Set the holder's phase, and the seconds from now that it may take."""
        group = self.group
        held = group.holders.get(machine)
        if held is None or held.token != token:
            raise LockError("lock_token", f"{machine} does not hold this lock with token {token}")
        if not re.fullmatch(r"[a-z-]{1,32}", phase) or not 0 < deadline_s <= 30 * 86400:
            raise LockError(
                "malformed", f"a phase is a word, and its deadline 1 s to 30 days, not {phase!r} and {deadline_s}"
            )
        if phase == REBOOTING:  # other machines may have gone down since the grant
            refused = self._refusal(group, machine)
            if refused:
                return group, {"phase": held.phase, "quorum": refused}
        if (held.phase, held.deadline_s) == (phase, deadline_s):
            return group, {"phase": phase}
        passed_s = max(0, self.now_ms - held.since_ms) // 1000
        changed = group.with_holder(machine, replace(held, phase=phase, deadline_s=passed_s + deadline_s))
        return changed.noted(self.now_ms, "phase", machine, phase, self.by), {"phase": phase}

    def reconcile(self) -> tuple[Group, dict[str, Any]]:
        """Remove waiting machines whose host is gone from the queue, and grant free slots."""
        alive = self.alive()
        queue = tuple(waiter for waiter in self.group.queue if not waiter.via or waiter.via in alive)
        changed = self._promote(replace(self.group, queue=queue))
        return changed, {"changed": changed != self.group}


#: The verbs, with the types of their arguments.
_VERBS: dict[str, tuple[Callable[..., tuple[Group, dict[str, Any]]], dict[str, type]]] = {
    "acquire": (Decision.acquire, {"machine": str, "reason": str, "boot_id": str, "wait": bool}),
    "release": (Decision.release, {"machine": str, "token": int, "force": bool}),
    "set_max": (Decision.set_max, {"max_holders": int}),
    "forget": (Decision.forget, {"machine": str}),
    "phase": (Decision.phase, {"machine": str, "token": int, "phase": str, "deadline_s": int}),
    "look": (Decision.reconcile, {}),
}
#: Arguments that every verb takes.
_OPTIONAL: dict[str, type] = {"by": str, "via": str, "voters": list}


def decide(
    group: Group,
    verb: str,
    arguments: dict[str, Any],
    token: int,
    now_ms: int,
    alive: Machines = set,
    elsewhere: Machines = set,
) -> tuple[Group, dict[str, Any]]:
    """Decide one command; returns the next state and the answer.  See :class:`Decision`."""
    check_group(group.group)
    if verb not in _VERBS:
        raise LockError("lock_verb", f"a lock has no verb {verb!r}")
    method, accepted = _VERBS[verb]
    given = {k: v for k, v in arguments.items() if k not in _OPTIONAL}
    if {k: type(v) for k, v in given.items()} != accepted:
        if verb == "set_max" and set(given) == set(accepted):
            raise LockError("lock_max", f"max: a number from 0 to {HOLDERS_MAX}, not {arguments['max_holders']!r}")
        raise LockError("malformed", f"{verb} takes {', '.join(accepted)}")
    besides = {k: v for k, v in arguments.items() if k in _OPTIONAL}
    voters = besides.pop("voters", [])
    if type(voters) is not list or not all(type(text) is str for text in (*voters, *besides.values())):
        raise LockError("malformed", f"{verb}: by and via must be strings, and voters a list of strings")
    return method(Decision(group, token, now_ms, alive, elsewhere, voters=tuple(voters), **besides), **given)


# -- in the store ------------------------------------------------------------------------------------


def apply(store: Keyspace, group: str, verb: str, arguments: dict[str, Any]) -> dict[str, Any]:
    """The store's command ``lock``: decide, and write the group and locksmith's record."""
    stored, final, result = decide_in(store, group, verb, arguments)
    if final != stored:
        store.write(LOCKS_PREFIX + group.encode(), dump(final))
    shown = store.live.get(semaphore_key(group))
    if (final != stored or shown is not None) and (shown is None or shown.value != semaphore(final)):
        store.write(semaphore_key(group), semaphore(final))
    return {**result, "revision": store.commit()}


def take_over(store: Keyspace, path: str) -> None:
    """Update the group if a client has written locksmith's record at ``path``.

    Each slot that locksmith takes thereby gets its own token, even if it takes several in a row.
    """
    group = group_of(path.encode("utf-8", "replace"))
    if group and (now := _current_in(store, group)) != _stored_in(store, group):
        store.write(LOCKS_PREFIX + group.encode(), dump(now))
        store.commit()


def decide_in(store: Keyspace, group: str, verb: str, arguments: dict[str, Any]) -> tuple[Group, Group, dict[str, Any]]:
    """The stored state of a group, its state after a command, and the answer; changes nothing."""
    check_group(group)
    state = _current_in(store, group)
    token = store.revision + 1
    now_ms = store.log_time_ms
    final, result = decide(
        state, verb, arguments, token, now_ms, lambda: _alive_in(store), lambda: _holders_in(store, group)
    )
    return _stored_in(store, group), final, result


def would_change(store: Keyspace, command: Command) -> bool:
    """Whether a ``lock`` command would change the stored state of its group."""
    lock = LockView(command)
    stored, final, _ = decide_in(store, lock.group, lock.verb, lock.arguments)
    return final != stored


def _stored_in(store: Keyspace, group: str) -> Group:
    item = store.live.get(LOCKS_PREFIX + group.encode())
    return load(item.value if item is not None else None, group)


def _current_in(store: Keyspace, group: str) -> Group:
    return current(store.live.get, LOCKS_PREFIX + group.encode(), group, store.log_time_ms)


def _holders_in(store: Keyspace, without: str) -> set[str]:
    """The holders of all groups but one."""
    keys = [key for key, _ in store.range(LOCKS_PREFIX, prefix_end(LOCKS_PREFIX))]
    groups = {key[len(LOCKS_PREFIX) :].decode("utf-8", "replace") for key in keys}
    return {machine for group in groups - {without} for machine in _current_in(store, group).holders}


def _alive_in(store: Keyspace) -> set[str]:
    """Names of the machines that hold their lease."""
    prefix = OWN_PREFIX + b"alive/"
    names = set()
    for key, item in store.range(prefix, prefix_end(prefix)):
        try:
            names.add(str(json.loads(item.value)["name"]))
        except ValueError, KeyError, TypeError:  # an invalid record must not stop a peer
            names.add(key[len(prefix) :].decode("utf-8", "replace"))
    return names
