"""Finds the units that need a secret, and the secrets that a unit lacks, in the mirrors of the control actor."""

from __future__ import annotations

from actors.pace import Pace
from actors.replica.window import scan
from argosy_core.rules.ingress.claims import claims_of, family
from argosy_core.rules.records import SECRETS, UNITS, key_of, name_in
from argosy_core.rules.unitfile import names, needed_secrets, secrets
from argosy_core.rules.unitfile.draft import MachineSpecifiers
from argosy_core.rules.unitfile.ingress.passwords import secrets_in

from .fleet_mirror import FleetMirror


def specifiers_of(fleet: FleetMirror, machine: str) -> MachineSpecifiers:
    """Return what the name of a secret can depend on, for the machine with this id."""
    return MachineSpecifiers(machine, fleet.machine_name(machine))


def missing_secrets(fleet: FleetMirror, unit: str, machine: str) -> list[str]:
    """Return the deleted secrets that would keep a unit from starting again on a machine."""
    record = fleet.unit(unit)
    if record is None:
        return []
    stored = fleet.items(SECRETS)
    text = record.on(machine).content
    return needed_secrets.missing(
        unit, text, specifiers_of(fleet, machine), lambda name: key_of(SECRETS, name) in stored
    )


async def users_of(fleet: FleetMirror, secret: str, pace: Pace) -> list[str]:
    """Return the units that need a secret to start, or for their routes.  A template stands for its instances."""
    users = set[str]()
    for key in scan(fleet.items(UNITS)):
        unit = name_in(UNITS, key)
        if family(unit) not in users and _uses(fleet, unit, secret):
            users.add(family(unit))
        await pace.rows()
    return sorted(users)


def _uses(fleet: FleetMirror, unit: str, secret: str) -> bool:
    def would_remain(name: str) -> bool:
        return secrets.secret_of(name) != secret

    record = fleet.unit(unit)
    if record is None or names.parse(unit).is_template:
        return False
    if secret in record.content:
        passwords = [
            one for claim in claims_of(unit, record.content) for one in secrets_in(claim.options.password_secret)
        ]
        if not all(map(would_remain, passwords)):
            return True
    machines = [specifiers_of(fleet, machine) for machine in fleet.machines_of(unit)] or [MachineSpecifiers()]
    return any(needed_secrets.missing(unit, record.content, machine, would_remain) for machine in machines)
