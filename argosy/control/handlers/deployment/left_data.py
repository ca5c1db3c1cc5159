"""Finds the data that a release would leave behind, because it takes a service off its machine."""

from __future__ import annotations

from collections.abc import Callable, Mapping

from argosy_core.rules.apps import differences
from argosy_core.rules.apps.parts import Seen
from argosy_core.rules.apps.records import Part
from argosy_core.rules.apps.replicas import instance_spec
from argosy_core.rules.files.layout import writable_owners
from argosy_core.rules.scheduling.ties import LooseData
from argosy_core.rules.unitfile.spec import UnitSpec

from ...fleet_mirror import FleetMirror
from ...state.app_services import names_of


def left_behind(
    fleet: FleetMirror,
    application: str,
    given: Mapping[str, Part],
    seen: Mapping[str, Seen],
    qualifies: Callable[[UnitSpec, str], bool],
) -> list[str]:
    """Describe each changed part that keeps loose data on a machine for which its new file no longer ``qualifies``."""
    found = []
    for name, part in given.items():
        forms = (seen[form] for form in (name, differences.other_form(name)) if form in seen)
        for unit in (unit for form in forms for unit in form.runs):
            for machine, state in fleet.states_of(unit).items():
                kind = LooseData.of(state)
                if kind is None or not fleet.is_alive(machine):
                    continue
                spec = instance_spec(name, part.content)
                if _still_uses(kind, spec, fleet.stored_units().spec(unit)) and not qualifies(spec, machine):
                    service = names_of(fleet, application, given).of(name)
                    place = fleet.machine_name(machine)
                    found.append(
                        f"{service} has to leave {place}, where it keeps data in {kind.noun}. First {kind.remedy}"
                    )
    return list(dict.fromkeys(found))


def _still_uses(kind: LooseData, new: UnitSpec, old: UnitSpec | None) -> bool:
    """A release that drops the file, or gives the volume a name, has taken care of the data."""
    if kind is LooseData.WRITTEN_FILE:
        return bool(writable_owners(new))
    return old is not None and new.volumes == old.volumes
