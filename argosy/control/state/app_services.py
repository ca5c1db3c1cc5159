"""Tells which units make up the services of an application, and what their files say."""

from __future__ import annotations

from collections.abc import Mapping

from actors.pace import Pace
from argosy_core.rules.apps.clones.records import CLONES, CloneRecord
from argosy_core.rules.apps.exposure import database_ports
from argosy_core.rules.apps.records import APPS, AppRecord, Contents, Part
from argosy_core.rules.apps.service_names import ServiceNames, recorded_in, stem_of
from argosy_core.rules.ingress.claims import claims_of
from argosy_core.rules.unitfile import parser
from argosy_core.rules.unitfile.ingress.routes import is_stream
from argosy_core.rules.unitfile.spec import UnitSpec
from kernel.errors import Missing

from ..call import Call
from ..fleet_mirror import FleetMirror
from .app_records import contents, find_app, unit_states, with_extras
from .units import is_timer

#: The most routes that a warning names.
_STREAMS_SHOWN = 5


def recorded_names(fleet: FleetMirror, name: str) -> dict[str, str]:
    """Return by stem the names of services that an application's history has, and that of a clone's source."""
    clone = fleet.find(CloneRecord, CLONES, name)
    inherited = recorded_in(fleet.find(AppRecord, APPS, clone.source)) if clone is not None else {}
    return inherited | recorded_in(fleet.find(AppRecord, APPS, name))


def names_of(fleet: FleetMirror, name: str, parts: Mapping[str, Part] | None = None) -> ServiceNames:
    """Return the names of an application's services: of these parts, or else of the live release."""
    if parts is None:
        record = fleet.find(AppRecord, APPS, name)
        parts = contents(fleet, name, record.current if record is not None else 0).parts
    return ServiceNames(name, {unit: part.content for unit, part in parts.items()}, recorded_names(fleet, name))


def name_of_service(fleet: FleetMirror, spec: UnitSpec) -> str:
    """Return the name of the service that a stored unit belongs to, or whose network it holds."""
    return names_of(fleet, spec.application).of_stem(database_ports.service_of(spec))


def parts_of(fleet: FleetMirror, name: str, parts: Mapping[str, Part], service: str) -> list[str]:
    """The parts of a service: its unit or template first, and then any extra template and timer."""
    stem = find_service(names_of(fleet, name, parts), service)
    return sorted((part for part in parts if stem_of(name, part) == stem), key=lambda part: (is_timer(part), part))


def find_service(names: ServiceNames, service: str) -> str:
    """Return the stem of a service that must exist."""
    if stem := names.find(service):
        return stem
    raise Missing(names.unknown(service))


async def specs_of(call: Call, release: Contents) -> list[UnitSpec]:
    """Return the parsed services of a release, with one entry for each instance of a template."""
    pace = Pace(call.actor)
    specs = []
    for name, part in release.parts.items():
        if is_timer(name):
            continue
        for unit in part.units or [name.replace("@.", "@1.")]:
            specs.append(parser.load_shared(unit, part.content))
            await pace.spend(len(part.content))
    return specs


def stored_units(fleet: FleetMirror, name: str) -> list[str]:
    """Return an application's units, without templates. ``unit`` commands may have changed them since the release."""
    parts = contents(fleet, name, find_app(fleet, name).current).parts
    seen = unit_states(fleet).seen(name, with_extras(fleet, name, parts))
    return [unit for part in seen.values() if not part.is_foreign for unit in part.runs]


async def stored_specs(call: Call, name: str) -> list[UnitSpec]:
    """Return the parsed services among :func:`stored_units`."""
    pace = Pace(call.actor)
    specs = []
    for unit in stored_units(call.fleet, name):
        stored = call.fleet.stored_units()
        if unit in stored and (spec := stored.spec(unit)) is not None:
            specs.append(spec)
            await pace.spend(stored.size(unit))
    return specs


def about_routes(name: str, texts: dict[str, str]) -> list[str]:
    """Warn of the visitors that a window does not keep out, given the files of a release."""
    routes = {claim.route for unit, text in texts.items() for claim in claims_of(unit, text)}
    streams = sorted(filter(is_stream, routes))
    warnings = []
    if len(streams) == len(routes):
        warnings.append(f"{name} has no HTTP route, so nobody gets the maintenance page")
    if streams:
        warnings.append(f"a maintenance window does not close {', '.join(streams[:_STREAMS_SHOWN])}")
    return warnings
