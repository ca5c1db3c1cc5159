"""Finds the secrets that a machine may know, for an administrator who removes it because it is compromised.

A stolen machine has usually been lost for a while, so the units that have left it count too.
"""

from __future__ import annotations

from actors.agent.volume_rights import is_client
from actors.leader.scheduling.inventory import moves_of
from actors.operator.arguments import MachineArguments
from actors.operator.verbs.machine import Exposure
from actors.pace import Pace
from actors.replica.window import scan, scan_items
from argosy_core.rules.backups import volume_backups as backups
from argosy_core.rules.ingress.certificates.records import BUNDLES
from argosy_core.rules.ingress.records import ROUTES, RouteRecord
from argosy_core.rules.ingress.records import UNIT as INGRESS_UNIT
from argosy_core.rules.records import (
    MACHINES,
    MOVES,
    PLACES,
    SECRETS,
    VOLUMES,
    MachineRecord,
    key_of,
    name_in,
    names_in,
)
from argosy_core.rules.storage.cluster import CLIENT_KEY
from argosy_core.rules.unitfile import parser, secrets
from argosy_core.store.store import Store, prefix_end

from ...call import Call

_OF_BACKUPS = frozenset(backups.secrets_of("s3:"))


async def show(call: Call, args: MachineArguments) -> Exposure:
    """Return the secrets that a machine has been entitled to, as far as the cluster remembers."""
    fleet = call.fleet
    machine = fleet.find_machine(args.machine)
    record = fleet.find(MachineRecord, MACHINES, machine)
    is_voter = record is None or record.role != "agent"
    units = await _units_of(call, machine)
    stored = await call.read(_secret_names)
    known = set(stored) if is_voter else await _given_to_agent(call, machine, units, stored) & stored
    plain = {name for name in known if "/" not in name}
    return Exposure(
        is_voter=is_voter,
        units=sorted(units),
        secrets=sorted(plain - _OF_BACKUPS),
        backup_secrets=sorted(plain & _OF_BACKUPS),
        logins=sorted(filter(None, map(secrets.registry_of_login, known))),
        certificates=sorted(name.removeprefix(BUNDLES) for name in known if name.startswith(BUNDLES)),
        has_storage_key=CLIENT_KEY in known,
    )


def _secret_names(store: Store) -> set[str]:
    return {secrets.secret_of(name_in(SECRETS, key)) for key, _ in store.range(SECRETS, prefix_end(SECRETS))}


async def _units_of(call: Call, machine: str) -> set[str]:
    """Return the units that are placed on a machine, or whose last moves include one away from it."""
    fleet = call.fleet
    units = {names_in(PLACES, key)[1] for key in scan(fleet.items(PLACES), key_of(PLACES, machine, ""))}
    pace = Pace(call.actor)
    for key, item in scan_items(fleet.items(MOVES)):
        if machine.encode() in item.value and any(move.source == machine for move in moves_of(item)):
            units.add(name_in(MOVES, key))
        await pace.rows()
    return units


async def _given_to_agent(call: Call, machine: str, units: set[str], stored: set[str]) -> set[str]:
    """Return the names of the secrets that an agent with these units may have read; some may not exist."""
    fleet = call.fleet
    known: set[str] = set()
    has_volumes = any(scan(fleet.items(VOLUMES), key_of(VOLUMES, machine, "")))
    pace = Pace(call.actor)
    for unit in sorted(units):
        if (spec := fleet.stored_units().spec(unit)) is not None:
            known.update(map(secrets.secret_of, parser.secret_names(spec)))
            has_volumes = has_volumes or bool(spec.volumes)
        await pace.rows()
    if has_volumes:  # A backup's service exists only while it runs, and a volume may have been replicated.
        known |= {*_OF_BACKUPS, CLIENT_KEY}
    if await call.read(lambda store: is_client(store, machine)):
        known.add(CLIENT_KEY)
    if INGRESS_UNIT in units:
        known.update(name for name in stored if name.startswith(BUNDLES))
        for _, item in await call.read(lambda store: list(store.range(ROUTES, prefix_end(ROUTES)))):
            known.add(RouteRecord.load(item.value).options.password_secret)
            await pace.rows()
    return known
