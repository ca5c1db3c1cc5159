"""Repairs of a stopped host: rebuild its store, or create a new cluster from its state."""

from __future__ import annotations

import json
import os
import secrets
import shutil
import time
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from actors.replica.messages import ForwardedChange
from brain import commands
from brain.journal import Journal
from brain.protocol import EXTERNAL, Config
from brain.restore import refound, replay
from brain.store import Store, prefix_end
from brain.wal import DamagedLogError
from fleet.records import AGENTS, ALIVE, LOCKS, MACHINES, ORDERS, PLACES, REBALANCE, STATES, UPDATES, key_of, name_in
from kernel._aliases import keep_old_names
from kernel.atomic_file import sync_directory
from transport import tls
from transport.client import Client, ClientTimeout, Credentials, UnreachableError
from transport.errors import RemoteError

from .config import HostConfig
from .membership import HostError, Membership, lock_directory

#: Seconds for one step of a membership change, and for all of them.
STEP_S, CHANGE_S = 3.0, 30.0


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


def _set_aside(folder: Path, replacement: Path | None = None) -> Path:
    """Rename the old state, and put a replacement or an empty directory in its place; nothing is deleted."""
    aside = folder.with_name(f"raft.{time.strftime('%Y%m%dT%H%M%S')}")
    os.replace(folder, aside)
    if replacement is None:
        folder.mkdir(mode=0o700)
    else:
        os.replace(replacement, folder)
    sync_directory(folder.parent)
    return aside


def _as_machine(folder: Path, membership: Membership, endpoints: list[str]) -> Client:
    identity = folder / "identity"
    files = Credentials()
    if membership.secure:
        files = Credentials(identity / "ca.crt", identity / "host.crt", identity / "host.key")
    return Client(endpoints, files, machine=(membership.cluster, membership.machine))


def resync(config: HostConfig, folder: Path, membership: Membership) -> Path:
    """Give up this host's vote, move its damaged state aside, and let it rejoin as a learner.

    The other members must demote it first: a peer that has forgotten what it promised must not vote.
    Returns the new path of the old state.
    """
    endpoints = config.join or sorted(membership.seeds.values())
    if not endpoints:
        raise HostError("--resync: no other member is known; --join ADDR names one")
    client = _as_machine(folder, membership, endpoints)
    deadline = time.monotonic() + CHANGE_S
    while True:
        try:
            client.ask(ForwardedChange("renew", membership.machine, list(config.member)), STEP_S, "raft")
            break
        except (RemoteError, ClientTimeout, UnreachableError) as error:
            if time.monotonic() > deadline:
                raise HostError(f"--resync: the other members did not demote this host: {error}") from None
            time.sleep(0.2)
    client.close()
    aside = _set_aside(folder / "raft")
    membership.wants_vote = config.role == "voter"
    membership.save(folder)
    return aside


def recover(folder: Path, confirm: str) -> Recovered:
    """Start a cluster of one voter from this host's state, after the majority is lost for good."""
    lock = lock_directory(folder)
    membership = Membership.load(folder)
    if membership is None:
        raise HostError(f"{folder} belongs to no cluster; --data-dir is the directory of a host that is stopped")
    store, config = _read_state(folder, membership)
    info = dict(config.info)[membership.machine]
    if confirm != info[0]:
        raise HostError(f"--confirm must be the name of this host, {info[0]}, not {confirm!r}")
    _check_is_lost(folder, membership, config)
    recovered = _start_over(folder, membership, store, info)
    os.close(lock)
    return recovered


def force_new_cluster(folder: Path, membership: Membership) -> Recovered | None:
    """Make a member whose directory is locked the only one, as etcd's flag does; None if it is that already."""
    store, config = _read_state(folder, membership)
    if config.everyone == {membership.machine}:
        return None
    return _start_over(folder, membership, store, dict(config.info)[membership.machine])


def _read_state(folder: Path, membership: Membership) -> tuple[Store, Config]:
    try:
        store, config = replay(Journal(_ReadOnlyDisk(folder / "raft")).open())
    except (DamagedLogError, OSError) as error:
        raise HostError(f"the state cannot be read: {error}") from None
    if membership.machine not in dict(config.info):
        raise HostError("this host is not a member in its own log")
    return store, config


def _start_over(folder: Path, membership: Membership, store: Store, info: tuple[str, str, str]) -> Recovered:
    """Found a cluster of this host alone.  The old state stays in place until the new one is on the disk."""
    last_revision = store.revision
    forget_machines(store, membership.machine)
    name, data = refound(store, membership.machine, info)
    fresh = folder / "raft.new"
    try:
        shutil.rmtree(fresh, ignore_errors=True)
        fresh.mkdir(mode=0o700)
        tls.write_private(fresh / name, data)
        sync_directory(fresh)
        membership.cluster = secrets.token_hex(16)  # members of the old cluster that return are refused
        membership.seeds, membership.wants_vote = {}, False
        membership.save(folder)
        aside = _set_aside(folder / "raft", fresh)
    except OSError as error:
        raise HostError(f"{error.filename}: {error.strerror}") from None
    return Recovered(store.revision, last_revision, len(store.live), str(aside))


def _check_is_lost(folder: Path, membership: Membership, config: Config) -> None:
    """Raise :class:`HostError` if the cluster may still be able to operate."""
    info = dict(config.info)
    others = sorted(config.hosts - {membership.machine})
    alive = [host for host in others if _is_reachable(folder, membership, info[host][1])]
    names = ", ".join(info[host][0] for host in alive)
    if EXTERNAL in config.voters:
        if alive:
            raise HostError(
                f"{names} can be reached, and with etcd one host is enough to continue; stop all hosts first"
            )
    elif len(alive) + 1 > len(config.voters) // 2:
        raise HostError(
            f"{names} can be reached: with this host that is a majority, so nothing is lost; start the host"
        )


def _is_reachable(folder: Path, membership: Membership, address: str) -> bool:
    client = _as_machine(folder, membership, [address])
    try:
        client.ask(ForwardedChange("none", membership.machine, ["", "", ""]), STEP_S, "raft")
    except (UnreachableError, ClientTimeout):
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


keep_old_names(globals())
