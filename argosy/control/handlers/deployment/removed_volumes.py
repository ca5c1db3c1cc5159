"""Keeps a release from waiting for a volume whose machine was removed from the cluster."""

from __future__ import annotations

from collections.abc import Sequence

from argosy_core.rules.records import MACHINES, Desired, key_of
from argosy_core.rules.scheduling.ordering.dependencies import started_after
from argosy_core.rules.unitfile.spec import UnitSpec
from argosy_core.rules.volumes.usage import Volumes

from ...fleet_mirror import FleetMirror


def stranded_services(fleet: FleetMirror, specs: Sequence[UnitSpec], known: Volumes) -> dict[str, str]:
    """Return the started services that have lost such a volume, each with the cause and the remedy."""
    stranded = {}
    for spec in specs:
        unit = spec.name.full
        record = fleet.unit(unit)
        if record is None or record.desired is not Desired.LAUNCHED or spec.is_job:
            continue
        for volume in known.fixed(spec):
            home = known.home(volume, unit)
            if home and key_of(MACHINES, home) not in fleet.items(MACHINES):
                stranded[unit] = (
                    f"the volume {volume} was on {known.copies(volume)[home].machine}, which is no longer in the "
                    f"cluster; run 'argosy volume restore {volume} --machine MACHINE', or give its data up with "
                    f"'argosy volume forget {volume}'"
                )
    return stranded


def refusals(stranded: dict[str, str], specs: Sequence[UnitSpec], live: Sequence[UnitSpec]) -> list[str]:
    """Return a refusal for each new or changed service that could start only after a stranded one."""
    return [
        f"{spec.name.full} would wait for {unit}, which cannot start: {stranded[unit]}"
        for spec in specs
        for unit in sorted(stranded.keys() & {*spec.related.get("After", ()), *started_after(spec)})
        if spec not in live
    ]
