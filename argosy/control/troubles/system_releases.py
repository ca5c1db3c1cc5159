"""Finds system releases that are halted, blocked or old, and tells which machines boot Argosy's system image.

See ``argosy_core/rules/troubles/infrastructure/unpatched.py`` for the rules.
"""

from __future__ import annotations

import json
from collections import defaultdict
from collections.abc import Mapping
from functools import partial

from actors.leader.updates.reboots import policy_of
from actors.pace import Pace
from actors.update.releases import release_key
from argosy_core.rules.records import (
    MACHINES,
    ROLLOUTS_OF_RELEASES,
    UPDATE_POLICY,
    UPDATES,
    MachineRecord,
    ReleaseRollout,
    UpdateStatus,
    name_in,
)
from argosy_core.rules.records.updates import State
from argosy_core.rules.troubles.infrastructure import unpatched
from argosy_core.rules.troubles.trouble import Trouble
from argosy_core.rules.updates import release, waves
from argosy_core.rules.updates.backlog import overdue_at
from argosy_core.rules.updates.policy import DAY_S, Policy
from argosy_core.store.store import Item, Store, prefix_end

from ..call import Call
from ..fleet_mirror import FleetMirror


async def of_rollouts(call: Call) -> list[Trouble]:
    """Return at most one trouble for each channel that has a rollout and machines."""
    if not call.fleet.items(UPDATES):
        return []
    policy, rollouts = await call.read(_read, linearizable=False)
    channels = await _statuses(call) if rollouts else {}
    found = (
        _of_channel(call, channel, rollout, signed, statuses=channels[channel], policy=policy)
        for channel, rollout, signed in rollouts
        if channel in channels
    )
    return [trouble for trouble in found if trouble is not None]


def _read(store: Store) -> tuple[Policy, list[tuple[str, ReleaseRollout, Item | None]]]:
    rollouts = []
    for key, item in store.range(ROLLOUTS_OF_RELEASES, prefix_end(ROLLOUTS_OF_RELEASES)):
        channel = name_in(ROLLOUTS_OF_RELEASES, key)
        rollout = ReleaseRollout.load(item.value)
        rollouts.append((channel, rollout, store.live.get(release_key(channel, rollout.sequence))))
    return policy_of(store.live.get(UPDATE_POLICY)), rollouts


async def _statuses(call: Call) -> dict[str, dict[str, UpdateStatus]]:
    """Return the status of each updater, by channel and machine."""
    channels = defaultdict[str, dict[str, UpdateStatus]](dict)
    pace = Pace(call.actor)
    for key in list(call.fleet.items(UPDATES)):
        machine = name_in(UPDATES, key)
        if (status := call.fleet.find(UpdateStatus, UPDATES, machine)) is not None:
            channels[status.channel][machine] = status
        await pace.count()
    return channels


def _of_channel(
    call: Call,
    channel: str,
    rollout: ReleaseRollout,
    signed: Item | None,
    statuses: Mapping[str, UpdateStatus],
    policy: Policy,
) -> Trouble | None:
    cluster = call.host.cluster
    now = call.wall()
    halted = partial(unpatched.halted_rollout, cluster, channel, rollout)
    if rollout.state == "halted":
        return halted(rollout.reason)
    alive = set(filter(call.fleet.is_alive, statuses))
    behind = [status for machine, status in statuses.items() if machine in alive and status.sequence < rollout.sequence]
    if signed is None:
        return halted("the release is no longer published") if behind else None
    try:
        target = release.statement(release.envelope(json.loads(signed.value)).signed)
        soak = waves.plan(rollout.plan).soak
    except (ValueError, release.ReleaseError) as error:  # Another program has stored it.
        return halted(f"no machine installs it: {error}")
    results = [status.results[target.manifest] for status in statuses.values() if target.manifest in status.results]
    has_failures = any(result.result == "failed" for result in results)
    if has_failures and (reason := waves.verdict_of(rollout, target, statuses, alive, now).halted):
        return halted(reason)
    since = max([rollout.began, *(result.at + soak for result in results)])
    if reasons := _blocked(behind, is_overdue=bool(behind) and now >= overdue_at(since, policy)):
        return unpatched.blocked_rollout(cluster, channel, rollout, reasons)
    is_old = now > target.created + unpatched.IMAGE_DAYS_MAX * DAY_S
    if is_old and any(_has_undated_image(call, machine) for machine in alive):
        return unpatched.old_image(cluster, channel, rollout)
    return None


def _blocked(behind: list[UpdateStatus], is_overdue: bool) -> dict[str, str]:
    """Return what machines are waiting for.  Those that only wait for other machines are named last of all."""
    failures = {status.name: status.drain_failure for status in behind if status.drain_failure}
    if failures or not is_overdue:
        return failures
    first = [status for status in behind if status.state != State.WAIT_PERMIT]
    return {status.name: status.reason for status in first or behind}


def _has_undated_image(call: Call, machine: str) -> bool:
    """Return whether only its release tells the age of a machine's image."""
    record = call.fleet.find(MachineRecord, MACHINES, machine)
    is_dated = record is not None and record.distribution is not None and record.distribution.packages_date > 0
    return not is_dated and boots_image(call.fleet, machine)


def boots_image(fleet: FleetMirror, machine: str) -> bool:
    """Return whether a machine boots the image."""
    record = fleet.find(MachineRecord, MACHINES, machine)
    return record is not None and record.distribution is not None and record.distribution.is_image
