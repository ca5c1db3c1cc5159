"""Reads the store of a stopped host, and founds a new cluster with it."""

from __future__ import annotations

import json
import os
import shutil
import time
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from actors.replica.messages import ForwardedChange
from argosy_core.rules.records import (
    AGENTS,
    ALIVE,
    LOCKS,
    MACHINES,
    ORDERS,
    PLACES,
    REBALANCE,
    STATES,
    UPDATES,
    key_of,
    name_in,
)
from argosy_core.store import commands
from argosy_core.store.entries import UnknownEntryError
from argosy_core.store.journal import Journal
from argosy_core.store.protocol import EXTERNAL, Config
from argosy_core.store.restore import refound, replay
from argosy_core.store.store import Store, prefix_end
from argosy_core.store.wal import DamagedLogError
from kernel.util import presence
from kernel.util.atomic_file import sync_directory
from transport import tls
from transport.client import Client, ClientTimeout, Credentials, UnreachableError
from transport.errors import RemoteError

from ..membership import HostError, Membership

#: Seconds that another member has to answer.
STEP_S = 3.0
#: Returns further commands for a recovered store, which are saved in the same step.
type Writes = Callable[[Store], Iterable[commands.Operation]]


@dataclass(frozen=True, slots=True)
class Recovered:
    """The new cluster of one host, after the old one lost its majority."""

    revision: int
    was: int  # the last revision of the old cluster that this host knew
    keys: int
    aside: str  # where the old state is


class _ReadOnlyDisk:
    """The disk port over a folder, for reading only."""

    full = ""

    def __init__(self, folder: Path) -> None:
        self._folder = folder

    def list(self) -> list[str]:
        """Names, sorted."""
        return sorted(path.name for path in self._folder.iterdir())

    def read(self, name: str) -> bytes:
        """The whole file."""
        return (self._folder / name).read_bytes()

    def submit(self, operations: Any, done: Any) -> None:
        """Nothing is written."""


def set_aside(folder: Path, replacement: Path | None = None) -> Path:
    """Rename the old state, and put a replacement or an empty directory in its place; nothing is deleted."""
    aside = folder.with_name(f"raft.{time.strftime('%Y%m%dT%H%M%S')}")
    if presence.exists(folder):  # A crash may have come between the two renames.
        os.replace(folder, aside)
    if replacement is None:
        folder.mkdir(mode=0o700)
    else:
        os.replace(replacement, folder)
    sync_directory(folder.parent)
    return aside


def as_machine(folder: Path, membership: Membership, endpoints: list[str]) -> Client:
    """Return a client that connects with this host's identity."""
    identity = folder / "identity"
    files = Credentials()
    if membership.secure:
        files = Credentials(identity / "ca.crt", identity / "host.crt", identity / "host.key")
    return Client(endpoints, files, machine=(membership.cluster, membership.machine))


def read_state(folder: Path, membership: Membership) -> tuple[Store, Config]:
    """Return the store and the members that a stopped host knew last; raises :class:`HostError`."""
    finish_start_over(folder, membership)
    try:
        store, config = replay(Journal(_ReadOnlyDisk(folder / "raft")).open())
    except (DamagedLogError, UnknownEntryError, OSError) as error:
        raise HostError(f"the state cannot be read: {error}") from None
    if membership.machine not in dict(config.info):
        raise HostError("this host is not a member in its own log")
    return store, config


def start_over(
    folder: Path,
    membership: Membership,
    store: Store,
    info: tuple[str, str, str],
    cluster: str,
    writes: Writes | None = None,
) -> Recovered:
    """Found a cluster of this host alone.

    The new id in the membership decides: until it is saved nothing has changed, and afterwards
    :func:`finish_start_over` does the rest.
    """
    last_revision = store.revision
    forget_machines(store, membership.machine)
    for command in writes(store) if writes is not None else ():
        store.apply(store.log_time_ms, command)
    name, data = refound(store, membership.machine, info)
    fresh = _fresh_state(folder, cluster)
    try:
        for abandoned in folder.glob(_fresh_state(folder, "*").name):
            shutil.rmtree(abandoned)
        fresh.mkdir(mode=0o700)
        tls.write_private(fresh / name, data)
        sync_directory(fresh)
        sync_directory(folder)
        membership.cluster = cluster  # members of the old cluster that return are refused
        membership.seeds = {}
        membership.wants_vote = False
        membership.save(folder)
    except OSError as error:
        raise HostError(f"{error.filename or folder}: {error.strerror}") from None
    return Recovered(store.revision, last_revision, len(store.live), finish_start_over(folder, membership))


def finish_start_over(folder: Path, membership: Membership) -> str:
    """Put the state of the membership's cluster in place if it is not yet, and return where the old one is then."""
    fresh = _fresh_state(folder, membership.cluster)
    try:
        if not presence.exists(fresh):
            return ""
        sync_directory(folder)  # The membership must be durable first.
        return str(set_aside(folder / "raft", fresh))
    except OSError as error:
        raise HostError(f"{error.filename or folder}: {error.strerror}") from None


def _fresh_state(folder: Path, cluster: str) -> Path:
    return folder / f"raft.new-{cluster}"


def recovery_refusal(folder: Path, membership: Membership, config: Config) -> str:
    """Return why the cluster may still be able to operate, or an empty string."""
    info = dict(config.info)
    others = sorted(config.hosts - {membership.machine})
    alive = [host for host in others if _is_reachable(folder, membership, info[host][1])]
    names = ", ".join(info[host][0] for host in alive)
    if EXTERNAL in config.voters:
        if alive:
            return f"{names} can be reached, and with etcd one host is enough to continue; stop all hosts first"
    elif config.voters == {membership.machine}:
        return "this host is the only voter, so it has a quorum by itself; start the host"
    elif len(config.voters & {*alive, membership.machine}) > len(config.voters) // 2:
        if membership.machine not in config.voters:
            return f"{names} can be reached, so the cluster has a quorum without this standby; start the host"
        return f"{names} can be reached: with this host that is a majority, so nothing is lost; start the host"
    return ""


def _is_reachable(folder: Path, membership: Membership, address: str) -> bool:
    client = as_machine(folder, membership, [address])
    try:
        client.ask(ForwardedChange("none", membership.machine, ["", "", ""]), STEP_S, "raft")
    except UnreachableError, ClientTimeout:
        return False
    except RemoteError:
        return True
    finally:
        client.close()
    return True


def forget_machines(store: Store, kept: str) -> None:
    """Remove all machines except ``kept`` from the state of a cluster that starts over with one host.

    The others belong to no cluster now, and join as new machines.  Were they still known, they would count as
    lost at once, and the scheduler would move nothing.
    """
    now_ms = store.log_time_ms
    names = {}
    for key, item in store.range(MACHINES, prefix_end(MACHINES)):
        names[name_in(MACHINES, key)] = json.loads(item.value)["name"]
    groups = [name_in(LOCKS, key) for key, _ in store.range(LOCKS, prefix_end(LOCKS))]
    for machine, name in names.items():
        if machine != kept:
            for group in groups:
                store.apply(now_ms, commands.lock_forget(group, name))
    leases = {item.lease for key, item in store.range(ALIVE, prefix_end(ALIVE)) if key != key_of(ALIVE, kept)}
    store.apply(now_ms, commands.lease_revoke(sorted(leases - {0})))  # with states, and announcements of services
    for prefix in (MACHINES, ALIVE, AGENTS, ORDERS, UPDATES, PLACES, STATES):
        for key, _ in store.range(prefix, prefix_end(prefix)):
            if key[len(prefix) :].decode().partition("/")[0] != kept:
                store.apply(now_ms, commands.delete(key))
    store.apply(now_ms, commands.delete(REBALANCE))
