"""Reads machines, and which units are on them, from the store: for the scheduler and for operators."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping
from sys import intern

from argosy_core.rules.apps.records import APPS, AppRecord
from argosy_core.rules.cluster.geography import DISTANCES, GEOGRAPHY
from argosy_core.rules.cluster.leases import LEASE_S
from argosy_core.rules.images.holders import HOLDERS
from argosy_core.rules.network.attachments import ADDRESSES_MAX
from argosy_core.rules.records import (
    ALIVE,
    MACHINES,
    MOVES,
    ORDERS,
    PLACES,
    STATES,
    VOLUME_OPERATIONS,
    VOLUMES,
    MachineRecord,
    Move,
    Orders,
    VolumeCopy,
    VolumeOperation,
    key_of,
    load_moves,
    name_in,
    names_in,
)
from argosy_core.rules.records.clearances import update_name
from argosy_core.rules.scheduling.members import keep
from argosy_core.rules.scheduling.placement import Candidate, Placements
from argosy_core.rules.storage.volumes import REPLICATED, ReplicatedVolume
from argosy_core.rules.unitfile.spec import UnitSpec
from argosy_core.store.store import Item
from kernel.util.host_port import host_of, is_loopback

from ...stored_geography import note_geography
from ...stored_verdicts import verdict_on

#: Why units left machines, where that matters for later decisions.
LOST = "its machine was lost"
FAILED_THERE = "it failed there"
#: A machine that was lost so many times within so many seconds is avoided.
FLAPS = 3
FLAP_WINDOW_S = 600.0
#: Seconds for which a unit avoids a machine on which it failed.
AVOID_S = 600.0

#: The stored items below a prefix.
Items = Callable[[bytes], Mapping[bytes, Item]]


def moves_of(item: Item | None) -> list[Move]:
    """The last moves of a unit, the newest last."""
    return load_moves(item.value) if item is not None else []


def orders(item: Item | None) -> Orders:
    """The orders for a machine; empty ones if none are stored."""
    return Orders.load(item.value) if item is not None else Orders()


def volume_operations(items: Items) -> list[VolumeOperation]:
    """The stored moves and restores of volumes, the newest last."""
    found = [VolumeOperation.load(item.value) for item in items(VOLUME_OPERATIONS).values()]
    return sorted(found, key=lambda operation: operation.began)


class Setbacks:
    """The losses and failures among the stored moves; each record is read once."""

    def __init__(self, moves: Mapping[bytes, Item]) -> None:
        self._lost: dict[str, tuple[tuple[str, float], ...]] = {}  # by unit: the machines that it lost, and when
        self._losses = Counter[tuple[str, float]]()  # the number of moves, by machine and time
        self._failures: dict[str, list[Move]] = {}  # by unit
        #: the last move of each unit for which that has a sequel
        self.open_moves: dict[str, Move] = {}
        for key, item in moves.items():
            self.update(key, item)

    def update(self, key: bytes, item: Item | None) -> None:
        """Update the moves of a unit; None: they were deleted."""
        unit = name_in(MOVES, key)
        moves = moves_of(item)
        self.open_moves.pop(unit, None)
        if moves and moves[-1].sequel:
            self.open_moves[unit] = moves[-1]
        self._failures.pop(unit, None)
        for loss in self._lost.pop(unit, ()):
            self._losses[loss] -= 1
            if not self._losses[loss]:
                del self._losses[loss]
        if lost := tuple([(intern(move.source), move.time) for move in moves if move.is_loss]):
            self._lost[unit] = lost
            for loss in lost:
                self._losses[loss] += 1
        if failures := [move for move in moves if move.is_failure]:
            self._failures[unit] = failures

    def flapping(self, now: float) -> set[str]:
        """Machines that were lost repeatedly in the last minutes.

        The units of one loss may move in several passes.  Another loss takes at least a lease.
        """
        losses = Counter[str]()
        last_machine = ""
        last_time = 0.0
        for machine, time in sorted([loss for loss in self._losses if now - loss[1] < FLAP_WINDOW_S]):
            if machine != last_machine or time - last_time >= LEASE_S:
                losses[machine] += 1
            last_machine = machine
            last_time = time
        return {machine for machine, count in losses.items() if count >= FLAPS}

    def failed_on(self, now: float) -> dict[str, set[str]]:
        """By unit, the machines that it left in the last minutes because it failed there."""
        return {
            unit: machines
            for unit, moves in self._failures.items()
            if (machines := {move.source for move in moves if now - move.time < AVOID_S})
        }


def candidate(items: Items, machine: str, is_flapping: bool) -> Candidate:
    """A machine as the placement rules see it."""
    about = MachineRecord.load(items(MACHINES)[key_of(MACHINES, machine)].value)
    order = orders(items(ORDERS).get(key_of(ORDERS, machine)))
    verdict = verdict_on(machine, about, lambda prefix, key: items(prefix).get(key))
    return Candidate(
        machine,
        about.name,
        tuple(sorted(order.merged(about.metadata).items())),
        about.engine,
        about.engine_version,
        about.architecture,
        about.systemd,
        about.supervisor,
        about.cpus,
        about.memory,
        verdict.is_draining,
        is_flapping,
        verdict.cannot_write,
        order.drain.since if order.drain is not None else 0.0,
        order.drain.stops_at if order.drain is not None else 0.0,
        about.network,
        devices=about.devices,
        has_store=about.role != "agent",
        shuts_down=verdict.shuts_down,
        cannot_mount=about.cannot_mount if about.cannot_mount is not None else "its version of Argosy is too old",
        is_stalled=verdict.is_stalled,
        ingress_ports=about.ingress_ports,
        lacks_emulator=about.lacks_emulator,
        broken_tunnels=tuple(verdict.reach.broken_tunnels),
        lacks_tunnels=verdict.reach.is_avoided,
        engine_is_slow=verdict.engine_is_slow,
        is_quarantined=verdict.is_quarantined or order.is_on_probation or verdict.lacks_programs,
        lacks_programs=verdict.lacks_programs,
        admits_ingress=order.drain is not None and order.drain.admits_ingress is True,
        updates=_updates(about, order),
        awaits_reboot=order.request.waits_for_work if order.request else False,
        engine_waited_s=about.engine_waited_s,
        # Locally, Docker assigns the addresses.
        addresses=0 if is_loopback(host_of(about.address)) else ADDRESSES_MAX * max(about.subnets_max, 1),
    )


def _updates(about: MachineRecord, order: Orders) -> tuple[str, ...]:
    names = [update_name(version=about.version)]
    if order.turn is not None and order.turn.has_succeeded:
        names.append(update_name(order.turn.round))
    return tuple(names)


def note_platforms(state: Placements, key: bytes, item: Item | None) -> None:
    """Take the platforms of images from the record of an application."""
    if item is not None and b'"platforms"' in item.value:
        state.image_platforms[name_in(APPS, key)] = AppRecord.load(item.value).platforms
    else:
        state.image_platforms.pop(name_in(APPS, key), None)


def note_addresses(state: Placements, items: Items, machine: str) -> None:
    """Take the addresses of a machine from its record, which it keeps while it is lost."""
    item = items(MACHINES).get(key_of(MACHINES, machine))
    devices = MachineRecord.load(item.value).devices if item is not None else None
    state.ties.note_addresses(machine, devices.addresses if devices is not None else None)


def placements(items: Items, specs: Mapping[str, UnitSpec | None], now: float) -> Placements:
    """The live machines, the units, and which unit is where."""
    found = Placements(now=now)
    setbacks = Setbacks(items(MOVES))
    unsteady = setbacks.flapping(now)
    alive = items(ALIVE)
    for key in items(MACHINES):
        machine = name_in(MACHINES, key)
        known = candidate(items, machine, machine in unsteady)
        found.architectures[machine] = known.architecture
        note_addresses(found, items, machine)
        if key_of(ALIVE, machine) in alive:
            found.machines[machine] = known
    found.units = {unit: spec for unit, spec in specs.items() if spec is not None}
    found.failed_on = setbacks.failed_on(now)
    found.ties.open_moves = setbacks.open_moves
    places = items(PLACES)
    for key, item in places.items():
        machine, unit = names_in(PLACES, key)
        found.ties.note_place(machine, unit, item.value)
        if machine in found.machines:
            found.place(unit, machine)
    for key, item in items(STATES).items():
        machine, unit = names_in(STATES, key)
        found.ties.note_state(machine, unit, item.value)
        if machine in found.machines and key_of(PLACES, machine, unit) not in places:
            keep(found.leaving, machine, unit, True)
    for key, item in items(VOLUMES).items():
        machine, volume = names_in(VOLUMES, key)
        found.volumes.set(volume, machine, VolumeCopy.load(item.value))
    for key, item in items(REPLICATED).items():
        found.volumes.set_replicated(name_in(REPLICATED, key), ReplicatedVolume.load(item.value))
    found.volumes.set_operations(volume_operations(items))
    for key, item in items(APPS).items():
        note_platforms(found, key, item)
    note_geography(found.geography, DISTANCES, items(GEOGRAPHY).get(DISTANCES))
    for key, item in items(HOLDERS).items():
        found.images.update(name_in(HOLDERS, key), item.value)
    return found
