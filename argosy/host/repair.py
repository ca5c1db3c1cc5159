"""Repairs of a stopped host: rebuild its store, or create a new cluster from its state."""

from __future__ import annotations

import secrets
import time
from pathlib import Path

from actors.replica.messages import ForwardedChange
from transport.client import ClientTimeout, UnreachableError
from transport.errors import RemoteError

from .config import HostConfig
from .membership import HostError, Membership
from .recovery.store import STEP_S, Recovered, as_machine, read_state, set_aside, start_over
from .recovery.survivor import surviving_host

#: Seconds for all steps of a membership change.
CHANGE_S = 30.0


def resync(config: HostConfig, folder: Path, membership: Membership) -> Path:
    """Give up this host's vote, move its damaged state aside, and let it rejoin as a learner.

    The other members must demote it first: a peer that has forgotten what it promised must not vote.
    Returns the new path of the old state.
    """
    endpoints = config.join or sorted(membership.seeds.values())
    if not endpoints:
        raise HostError("--resync: no other member is known; --join ADDR names one")
    client = as_machine(folder, membership, endpoints)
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
    aside = set_aside(folder / "raft")
    membership.wants_vote = config.role == "voter"
    membership.save(folder)
    return aside


def recover(folder: Path, confirm: str) -> Recovered:
    """Start a cluster of one voter from this host's state, after the majority is lost for good."""
    with surviving_host(folder, confirm) as survivor:
        survivor.require_loss()
        return survivor.recover(is_confirmed=False)


def force_new_cluster(folder: Path, membership: Membership) -> Recovered | None:
    """Make a member whose directory is locked the only one, as etcd's flag does; None if it is that already."""
    store, config = read_state(folder, membership)
    if config.everyone == {membership.machine}:
        return None
    return start_over(folder, membership, store, dict(config.info)[membership.machine], secrets.token_hex(16))
