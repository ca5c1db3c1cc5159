"""Finds the services without a health check and the volumes without a safe backup, in short turns."""

from __future__ import annotations

import math
import re
from collections.abc import Iterator
from dataclasses import dataclass, field
from itertools import chain

from msgspec.structs import replace

from actors.pace import Pace
from actors.replica.window import scan_samples
from actors.stored_units import unit_record
from argosy_core.rules import memory_settings
from argosy_core.rules.apps.clones.records import CLONES
from argosy_core.rules.apps.exposure import database_ports
from argosy_core.rules.apps.order import start_first
from argosy_core.rules.apps.records import APPS, AppRecord
from argosy_core.rules.backups import storage, tasks
from argosy_core.rules.backups import volume_backups as backups
from argosy_core.rules.container import weak_checks
from argosy_core.rules.container.database_ports import exposed_database
from argosy_core.rules.ingress.claims import family
from argosy_core.rules.ingress.floating import INGRESS_UNITS
from argosy_core.rules.records import (
    STORAGE_ID,
    UNITS,
    VOLUMES,
    Desired,
    UnitRecord,
    VolumeCopy,
    key_of,
    name_in,
    names_in,
)
from argosy_core.rules.storage.daemons import STORAGE_UNITS
from argosy_core.rules.storage.volumes import REPLICATED, ReplicatedVolume
from argosy_core.rules.troubles import advice, production
from argosy_core.rules.troubles.data import host_paths, unsafe_backups
from argosy_core.rules.troubles.data.overdue_backups import is_backup
from argosy_core.rules.troubles.infrastructure import firewalls
from argosy_core.rules.troubles.report import Problem
from argosy_core.rules.unitfile import parser
from argosy_core.rules.unitfile.container.section import ContainerSpec
from argosy_core.rules.unitfile.spec import UnitSpec
from argosy_core.rules.volumes.usage import Volumes

from ... import start_order
from ...call import Call
from ...fleet_mirror import FleetMirror
from ...start_order import Replacement
from ...state.app_services import name_of_service, stored_specs
from ...state.private_values import revealed, values_of
from ...state.units import is_timer
from ...state.volumes import is_replicated, own_storage
from ..examiner import app_of

#: Units that are passed over in one turn.
TURN_UNITS = 2_000
#: Seconds for parsing files; the rest counts as not checked.
READ_S = 15.0
#: The health command of a container whose author has decided against a check.
_DISABLED = ["NONE"]
_BACKUPS = key_of(UNITS, "backup")
_MEMORY_SHARE = re.compile(r"^Memory(Max|Limit)=.*%", re.MULTILINE)
_WITH_VOLUMES = re.compile(r"^WithVolumes=(.*)", re.MULTILINE)


@dataclass(slots=True)
class Services:
    """The services that are started, and those that timers start."""

    #: those that are meant to keep running and have no health check: a unit for each template
    unchecked: dict[str, str] = field(default_factory=dict)
    timed: set[str] = field(default_factory=set)
    scheduled: set[str] = field(default_factory=set)  # by a timer that is started
    unread: int = 0  # files for which there was no time
    unread_timers: int = 0
    backups: list[str] = field(default_factory=list)  # by their names; also those that are not started
    unlimited: set[str] = field(default_factory=set)  # services and templates without a memory limit
    open_databases: list[Problem] = field(default_factory=list)
    without_restart: list[Problem] = field(default_factory=list)
    application: str = ""  # if it is set, the services of others were not read
    weak_checks: list[Problem] = field(default_factory=list)
    only_connecting: set[str] = field(default_factory=set)  # services whose check only opens a connection
    low_limits: list[Problem] = field(default_factory=list)
    unlimited_apps: set[str] = field(default_factory=set)
    #: the applications with a service that stops first only because nobody has chosen an order
    stopping_first: set[str] = field(default_factory=set)


async def survey(call: Call, application: str = "") -> Services:
    """Read the timers, and then each file of a started service once, however many instances have it."""
    timers, services, of_backups = await _candidates(call)
    if application:
        of_backups = [unit for unit in of_backups if unit == tasks.backup_unit(application)]
    found = Services(backups=of_backups, application=application)
    pace = Pace(call.actor)
    deadline = call.actor.now() + READ_S
    for number, unit in enumerate(chain(timers, services)):
        if call.actor.now() > deadline:
            found.unread_timers, found.unread = max(0, len(timers) - number), len(timers) + len(services) - number
            break
        owner = app_of(call.fleet, unit)
        is_of_clone = key_of(CLONES, owner) in call.fleet.items(CLONES)  # Its source gets the advice.
        if is_of_clone or (application and not is_timer(unit) and owner != application):
            await pace.rows()
        elif (record := call.fleet.unit(unit)) is not None:
            await _read(call, found, unit, record)
            await pace.spend(len(record.content))
    return found


async def _candidates(call: Call) -> tuple[list[str], list[str], list[str]]:
    timers = list[str]()
    services = dict[tuple[bytes, str], str]()
    of_backups = list[str]()
    units = scan_samples(call.fleet.items(UNITS), lambda key, _: key.endswith(b".timer") or key.startswith(_BACKUPS))
    for number, (key, item) in enumerate(units, 1):
        if key.endswith(b".timer"):
            timers.append(name_in(UNITS, key))
        elif (record := unit_record(item.value)).desired is Desired.LAUNCHED:
            services.setdefault((key.partition(b"@")[0], record.hash), name_in(UNITS, key))
        if key.startswith(_BACKUPS) and key.endswith(b".service"):
            of_backups.append(name_in(UNITS, key))
        if number % TURN_UNITS == 0:
            await call.actor.sleep(0)
    return timers, list(services.values()), of_backups


async def _read(call: Call, found: Services, unit: str, record: UnitRecord) -> None:
    fleet = call.fleet
    try:
        if is_timer(unit):
            service = parser.load_timer(unit, record.content).unit
            found.timed.add(service)
            found.scheduled.update([service] if record.desired is Desired.LAUNCHED else [])
            return
        spec = parser.load_shared(unit, record.content)
    except ValueError:  # a template of a timer, or a file that only another version can read
        return
    if ports := {port.port for port in database_ports.undecided(spec, _deciding(fleet, spec, record))}:
        databases = {exposed_database("", port) for port in ports}
        closing = _closing_command(fleet, spec, ports)
        found.open_databases.append(firewalls.open_database(family(unit), databases, app_of(fleet, unit), closing))
    if spec.is_compose_service and spec.restart == "no" and _is_running(fleet, unit):
        found.without_restart.append(production.no_restart(family(unit), spec.application))
    if spec.type != "oneshot" and unit not in (*INGRESS_UNITS, *STORAGE_UNITS) and not _is_limited(spec, record):
        found.unlimited.add(family(unit))
        found.unlimited_apps.add(app_of(fleet, unit))
    if _could_start_first(fleet, unit, spec, record):
        found.stopping_first.add(spec.application)
    if spec.container is not None:
        # Private variables may tell a server how much memory to use.
        complete = revealed(spec, await values_of(call, spec)) if spec.container.memory else spec
        _read_container(found, family(unit), spec, complete.container or spec.container)
    if (
        spec.type == "oneshot"
        or spec.is_checked
        or spec.watchdog_sec
        or unit in (*INGRESS_UNITS, *STORAGE_UNITS)
        or unit in found.timed
    ):
        return
    if spec.container is not None and (spec.container.is_pod or _has_health(fleet, unit)):
        return
    if spec.container is None or spec.container.health_cmd != _DISABLED:
        found.unchecked[family(unit)] = unit


def _deciding(fleet: FleetMirror, spec: UnitSpec, record: UnitRecord) -> Iterator[str]:
    """Yield the files that may store a decision on a unit's ports.  That on a pod's is in the file of its service."""
    yield record.content
    if service := fleet.unit(f"{spec.application}-{database_ports.service_of(spec)}.service"):
        yield service.content


def _read_container(found: Services, name: str, spec: UnitSpec, container: ContainerSpec) -> None:
    """Judge the health check and the memory limit that a container has."""
    weakness = weak_checks.weakness(container, has_route=bool(spec.routes))
    if weakness and spec.is_compose_service:
        found.weak_checks.append(production.weak_check(name, spec.application, weakness))
    if weak_checks.only_connects(container):
        found.only_connecting.add(name)
    if container.memory:
        settings = memory_settings.read(container.entrypoint + container.exec, container.environment, container.image)
        for setting, size in settings.main_sizes.items():
            if size >= container.memory:
                found.low_limits.append(
                    advice.low_memory_limit(name, spec.application, container.memory, setting, size)
                )


def _could_start_first(fleet: FleetMirror, unit: str, spec: UnitSpec, record: UnitRecord) -> bool:
    application = fleet.find(AppRecord, APPS, spec.application) if start_first.has_http_route(spec) else None
    replacement = Replacement([unit], record.content)
    return application is not None and start_order.awaits_choice(fleet, application, spec, replacement)


def _is_running(fleet: FleetMirror, unit: str) -> bool:
    return any(state.sub == "running" for state in fleet.states_of(unit).values())


def _closing_command(fleet: FleetMirror, spec: UnitSpec, ports: set[int]) -> str:
    """Return the deployment that closes ports of a Compose service, or an empty string if its options are unknown."""
    record = fleet.find(AppRecord, APPS, spec.application) if spec.is_compose_service else None
    if record is None or record.invocation is None:
        return ""
    service = name_of_service(fleet, spec)
    options = (word for port in sorted(ports) for word in ("--close-port", f"{service}={port}"))
    return record.invocation.command(spec.application, *options)


def _is_limited(spec: UnitSpec, record: UnitRecord) -> bool:
    if spec.container is not None and (spec.container.is_pod or spec.container.memory):
        return True
    return math.isfinite(spec.resources.memory_max) or bool(_MEMORY_SHARE.search(record.content))


async def without_memory_limit(call: Call, services: Services) -> list[Problem]:
    """One problem for all such services, if this cluster's machines serve the storage."""
    if not services.unlimited or await own_storage(call) is None:
        return []
    names = sorted(services.unlimited)
    applications = tuple(sorted(services.unlimited_apps - {""}))
    return [advice.no_memory_limit(names, app_of(call.fleet, names[0]), applications)]


def _has_health(fleet: FleetMirror, unit: str) -> bool:
    """Whether the engine runs a check of the image."""
    return any(state.health != "none" for state in fleet.states_of(unit).values())


def without_health_check(fleet: FleetMirror, services: Services) -> Iterator[Problem]:
    """One problem for each service or template."""
    return (advice.no_health_check(name, app_of(fleet, unit)) for name, unit in services.unchecked.items())


async def without_backup(call: Call, services: Services) -> tuple[list[Problem], list[str]]:
    """The volumes in use that no scheduled unit backs up; and those of them that several machines have."""
    fleet = call.fleet
    pace = Pace(call.actor)
    covered = set[str]()
    homes = dict[str, list[str]]()
    for service in services.scheduled:
        record = fleet.unit(service) or fleet.unit(family(service))
        if record is not None and is_backup(service, record.content):
            covered.update(volume for line in _WITH_VOLUMES.findall(record.content) for volume in line.split())
            await pace.spend(0)
    apps: dict[str, str] = {}  # by volume
    for key, item in list(fleet.items(VOLUMES).items()):
        volume, copy = names_in(VOLUMES, key)[1], VolumeCopy.load(item.value)
        is_used = any(unit not in INGRESS_UNITS and fleet.unit(unit) is not None for unit in copy.units)
        is_disposable = key_of(CLONES, volume.partition(".")[0]) in fleet.items(CLONES) and "." in volume
        if is_used and not is_disposable and covered.isdisjoint(_with_parents(volume)):
            homes.setdefault(volume, []).append(copy.machine)
            apps[volume] = _app_using(fleet, volume, copy)
        await pace.spend(len(item.value))
    problems = []
    for volume, machines in sorted(homes.items()):
        app = apps[volume]
        if len(machines) == 1 and tasks.backup_unit(app) not in services.scheduled:
            if app and ".path-" in volume and volume in storage.path_volumes(await stored_specs(call, app)):
                problems.append(host_paths.no_backup(volume, machines[0], app))
                continue
            has_service = any(map(fleet.unit, (f"{backups.unit_stem(volume)}.service", tasks.backup_unit(app))))
            problems.append(advice.no_backup(volume, machines[0], has_service, app, is_replicated(fleet, volume)))
            await pace.spend(0)
    spread = [volume for volume, machines in homes.items() if len(machines) > 1]
    return problems, [volume for volume in spread if services.application in ("", apps[volume])]


def _app_using(fleet: FleetMirror, volume: str, copy: VolumeCopy) -> str:
    """The application with a unit that still has a volume; empty if there is none."""
    for unit in copy.units:
        if (app := app_of(fleet, unit)) and fleet.unit(unit) is not None:
            if (spec := fleet.stored_units().spec(unit)) is not None and volume in spec.volumes:
                return app
    return ""


async def left_out(call: Call, services: Services) -> list[str]:
    """The data that the scheduled backups of applications cannot hold."""
    fleet = call.fleet
    found = list[str]()
    known: Volumes | None = None
    for key in [key_of(APPS, services.application)] if services.application else list(fleet.items(APPS)):
        if tasks.backup_unit(app := name_in(APPS, key)) in services.scheduled and key in fleet.items(APPS):
            if known is None:
                known = await _known_volumes(call)
            found += storage.coverage(await stored_specs(call, app), known).omitted
            await call.actor.sleep(0)
    return found


async def _known_volumes(call: Call) -> Volumes:
    """Which machines have which volumes."""
    known = Volumes()
    pace = Pace(call.actor)
    for key, item in list(call.fleet.items(VOLUMES).items()):
        machine, volume = names_in(VOLUMES, key)
        if machine != STORAGE_ID:
            known.set(volume, machine, VolumeCopy.load(item.value))
        await pace.count()
    for key, item in list(call.fleet.items(REPLICATED).items()):
        known.set_replicated(name_in(REPLICATED, key), ReplicatedVolume.load(item.value))
    return known


async def with_unsafe_backup(call: Call, services: Services) -> tuple[list[Problem], list[str]]:
    """The problems of backups that are not of one instant; and the services whose last result is not known."""
    fleet = call.fleet
    pace = Pace(call.actor)
    problems = list[Problem]()
    unknown = list[str]()
    for service in services.backups:
        if (record := fleet.unit(service)) is not None:
            states = list(fleet.states_of(service).values())
            if problem := unsafe_backups.judge(service, record.content, states):
                application = service.split(".")[1]
                is_of_application = service == tasks.backup_unit(application)
                problems.append(replace(problem, app=application) if is_of_application else problem)
            elif unsafe_backups.is_current(record.content) and unsafe_backups.last_exit(states) is None:
                unknown.append(service)
            await pace.spend(len(record.content))
    return problems, unknown


def _with_parents(volume: str) -> list[str]:
    """The backup of a state directory includes the ones inside it."""
    parts = volume.split("/")
    return ["/".join(parts[:end]) for end in range(1, len(parts) + 1)]
