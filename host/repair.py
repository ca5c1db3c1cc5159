"""Repairs of a stopped host: rebuild its store, or create a new cluster from its state or from a snapshot."""

from __future__ import annotations

import json
import os
import secrets
import time
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from actors.replica.messages import ForwardedChange
from brain import commands, snapshot
from brain.journal import Journal
from brain.protocol import EXTERNAL, Config
from brain.restore import refound, replay
from brain.store import Store, prefix_end
from brain.wal import DamagedLogError
from fleet.cluster.keyring import Keyring
from fleet.records import (
    ACCESS,
    AGENTS,
    ALIVE,
    LOCKS,
    MACHINES,
    ORDERS,
    PLACES,
    REBALANCE,
    SECRETS,
    STATES,
    TOKENS,
    UNITS,
    UPDATES,
    key_of,
    name_in,
)
from fleet.unitfile import parser
from fleet.unitfile.secrets import secret_of
from transport import tls
from transport.client import Client, ClientTimeout, Credentials, UnreachableError
from transport.errors import RemoteError

from .config import HostConfig
from .membership import HostError, Membership, found_cluster, keyring_path, lock_directory

#: Seconds for one step of a membership change, and for all of them.
STEP_S, CHANGE_S = 3.0, 30.0


@dataclass(frozen=True, slots=True)
class Recovered:
    """The new cluster of one host, after the old one lost its majority."""

    revision: int
    was: int  # the last revision of the old cluster that this host knew
    keys: int
    aside: str  # where the old state is


@dataclass(frozen=True, slots=True)
class Restored:
    """The new cluster of one host, with the state of a snapshot."""

    revision: int
    keys: int
    context: str  # an administrator's context file
    locked: dict[str, list[str]]  # secrets whose keys are missing, each with the units that need it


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


def _set_aside(folder: Path) -> Path:
    """Rename the old state; nothing is deleted."""
    aside = folder.with_name(f"raft.{time.strftime('%Y%m%dT%H%M%S')}")
    os.replace(folder, aside)
    folder.mkdir(mode=0o700)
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
    try:
        store, config = replay(Journal(_ReadOnlyDisk(folder / "raft")).open())
    except (DamagedLogError, OSError) as error:
        raise HostError(f"the state cannot be read: {error}") from None
    info = dict(config.info).get(membership.machine)
    if info is None:
        raise HostError("this host is not a member in its own log")
    if confirm != info[0]:
        raise HostError(f"--confirm must be the name of this host, {info[0]}, not {confirm!r}")
    _check_is_lost(folder, membership, config)
    last_revision = store.revision
    _forget_machines(store, membership.machine)
    name, data = refound(store, membership.machine, info)
    aside = _set_aside(folder / "raft")
    tls.write_private(folder / "raft" / name, data)
    membership.cluster = secrets.token_hex(16)  # members of the old cluster that return are refused
    membership.seeds, membership.wants_vote = {}, False
    membership.save(folder)
    os.close(lock)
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


def restore(file: Path, config: HostConfig, recovery_key: Path | None = None) -> Restored:
    """Found a new cluster of one host with the state of a saved snapshot.

    Without the keys of its secrets (``recovery_key``) it starts only units that need none.
    """
    folder = Path(config.data_dir).absolute()
    try:
        _, store = snapshot.load(str(file), snapshot.unseal(file.read_bytes()))
    except (DamagedLogError, OSError) as error:
        raise HostError(f"{error}") from None
    try:
        keyring = Keyring(recovery_key.read_text(errors="replace") if recovery_key is not None else "")
    except ValueError as error:
        raise HostError(f"--recovery-key {recovery_key}: {error}") from None
    if (folder / "host.json").exists():
        raise HostError(f"{folder} belongs to a cluster already; restore makes a new one in an empty directory")
    lock = lock_directory(folder)
    membership = found_cluster(config, folder)
    tls.PrivateFile(keyring_path(folder)).write(keyring.text().encode())
    for prefix in (TOKENS, ACCESS):  # old tokens must not admit anybody, and roles belong to the old authority
        store.apply(store.log_time_ms, commands.delete_range(prefix, prefix_end(prefix)))
    _forget_machines(store, membership.machine)
    name, data = refound(store, membership.machine, config.member)
    tls.write_private(folder / "raft" / name, data)
    os.close(lock)
    return Restored(store.revision, len(store.live), str(folder / "context.toml"), _locked(store, keyring))


def _forget_machines(store: Store, kept: str) -> None:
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


def _locked(store: Store, keyring: Keyring) -> dict[str, list[str]]:
    """Secrets whose keys are missing, also for one of their versions, and the units that need each of them."""
    stored = store.range(SECRETS, prefix_end(SECRETS))
    locked = {name_in(SECRETS, key) for key, item in stored if keyring.lacks(item.value)}
    out: dict[str, list[str]] = {secret_of(name): [] for name in sorted(locked)}
    for key, item in store.range(UNITS, prefix_end(UNITS)) if out else ():
        unit = name_in(UNITS, key)
        try:
            needed = parser.secret_names(parser.load(unit, json.loads(item.value)["content"])[0])
        except ValueError:
            continue  # a timer, or nothing that could be started
        for name in needed:
            if name in locked:
                out[secret_of(name)].append(unit)
    return out
