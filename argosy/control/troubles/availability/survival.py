"""Tells whether an application survives the loss of any one machine.

It judges the voters, and what ties each unit to its machine.  It also checks whether other machines have the
capacity, and could get and run the images, and judges the login services of its routes likewise.  What is too large
to check makes the answer unknown.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Sequence
from functools import cache, partial
from typing import Literal

from msgspec.structs import replace

from actors.leader.volumes.storage_ledger import mounters
from actors.pace import Pace
from actors.storage.access import status_of
from argosy_core.rules.apps.clones.records import CLONES
from argosy_core.rules.apps.data.path_volumes import pin_of
from argosy_core.rules.apps.records import APPS, AppRecord, Contents
from argosy_core.rules.cluster.quorum import Votes
from argosy_core.rules.cluster.voters import FIRST_VOTERS
from argosy_core.rules.ingress.records import SERVING
from argosy_core.rules.records import MACHINES, UNITS, VOLUMES, Desired, VolumeCopy, key_of, name_in
from argosy_core.rules.scheduling.ordering import start_order
from argosy_core.rules.scheduling.placement import Placements
from argosy_core.rules.scheduling.ties import LooseData
from argosy_core.rules.storage.cluster import CLUSTER
from argosy_core.rules.storage.status import STATUS
from argosy_core.rules.troubles.applications.missing_secrets import cannot_fail_over
from argosy_core.rules.troubles.equipment import NO_EQUIPMENT
from argosy_core.rules.troubles.failover import absence, architectures
from argosy_core.rules.troubles.failover.logins import Login
from argosy_core.rules.troubles.failover.obstacles import Obstacle, ObstacleKind, of_container, of_devices
from argosy_core.rules.troubles.failover.survival import Survival
from argosy_core.rules.troubles.report import Check, Problem, some
from argosy_core.rules.troubles.trouble import argosy
from argosy_core.rules.unitfile import parser
from argosy_core.rules.unitfile.directives.limits import shortened
from argosy_core.rules.unitfile.spec import UnitSpec
from argosy_core.rules.volumes import loss
from argosy_core.rules.volumes.host_paths import mounted_by

from ...call import Call
from ...clone_guard import owner_of_unit
from ...fleet_mirror import FleetMirror
from ...fleet_view import view_of
from ...locations import Locations
from ...secret_users import missing_secrets
from ...state.app_records import contents, unit_states
from ...state.ingress import items_below
from ...state.login_services import login_services
from ...state.volumes import is_replicated
from .. import equipment
from . import image_obstacles, site_survival, spare_images
from .capacity import Capacity, CapacityCheck, unchecked
from .prospect import Prospect

#: With more units in the cluster, the machines are not examined: the first command would wait too long for the view.
_UNITS_MAX = 250_000
#: The most obstacles and reasons in an answer.
_OBSTACLES_MAX = 100
_REASONS_MAX = 10
#: Stands for the command until :func:`_with_equipment` completes it.
_ADD_MACHINE = NO_EQUIPMENT.add_machines()


class _Ties:
    """What ties units to machines.  ``replicated``: the volumes that a planned release creates in the storage."""

    def __init__(self, fleet: FleetMirror, replicated: Collection[str] = ()) -> None:
        self._fleet = fleet
        self._replicated = replicated
        self.specs: list[UnitSpec] = []
        self.local: set[str] = set()  # volumes
        self.chosen: set[str] = set()  # those of them that their files want to be local
        self.written: dict[str, str] = {}  # those that a unit waits for only because they hold data, with that unit
        self.pinned: set[str] = set()  # units
        self.unjudged: set[str] = set()
        self.needs_storage = False
        self.loose_data: list[Obstacle] = []
        self._paths: dict[str, str] = {}  # by the volume without data that stands for each

    def shown(self, volume: str) -> str:
        """Return what the user calls a volume, which is its path if it only stands for a host path."""
        return self._paths.get(volume, volume)

    def add(self, unit: str, spec: UnitSpec | None) -> None:
        if spec is None:
            self.unjudged.add(unit)
            return
        self.specs.append(spec)
        self._paths.update((pin_of(spec.application, path), path) for path in mounted_by(spec))
        replicated = {
            volume for volume in spec.volumes if volume in self._replicated or is_replicated(self._fleet, volume)
        }
        self.needs_storage |= bool(replicated)
        given_up = spec.movable_volumes if loss.is_declared_cache(spec) else ()
        self.local |= set(spec.volumes).difference(replicated, given_up)
        self.chosen.update(choice.volume for choice in spec.volume_storage if choice.kind == "local")
        if spec.is_global:
            self.chosen.update(spec.volumes)
        else:
            self._add_movable_volumes(unit, spec)
        if spec.container and spec.is_service and not loss.is_declared_cache(spec):
            self._add_loose_data(unit, spec)
        if spec.machine_id:
            self.pinned.add(unit)
        elif spec.machine_metadata or spec.machine_rules:
            self.unjudged.add(unit)

    def _add_movable_volumes(self, unit: str, spec: UnitSpec) -> None:
        rule = loss.on_loss(spec)
        for volume in self.local.intersection(spec.movable_volumes) if rule is not loss.OnLoss.WAIT else ():
            found = (self._fleet.find(VolumeCopy, VOLUMES, f"{home}/{volume}") for home in self._fleet.homes_of(unit))
            if all(loss.may_give_up(spec, copy.is_unwritten) for copy in found if copy is not None):
                self.chosen.add(volume)
            else:
                self.written[volume] = unit

    def _add_loose_data(self, unit: str, spec: UnitSpec) -> None:
        for machine, state in self._fleet.states_of(unit).items():
            if kind := LooseData.of(state):
                reason = f"{unit} keeps data in {kind.noun} on {self._fleet.machine_name(machine)}"
                remedy = f"To let it move, {kind.remedy}"
                if loss.waits_for_loose_data(spec, state):
                    reason += ", and would wait for that machine"
                    remedy = f"{loss.DECLARE_CACHE}. Otherwise, {kind.remedy}"
                self.loose_data.append(Obstacle(ObstacleKind.LOOSE_DATA, unit, reason, remedy))


async def _ties(call: Call, units: Iterable[str]) -> _Ties:
    """Of the instances without volumes, one stands for all that have its file."""
    ties = _Ties(call.fleet)
    pace = Pace(call.actor)
    seen = set[tuple[str, str]]()
    for unit in units:
        if not unit.endswith(".service") or unit.endswith("@.service") or (record := call.fleet.unit(unit)) is None:
            continue
        if (file := (unit.partition("@")[0], record.hash)) not in seen or call.fleet.homes_of(unit):
            seen.add(file)
            ties.add(unit, call.fleet.stored_units().spec(unit))
            await pace.spend(len(record.content))
    return ties


async def of_units(
    call: Call, units: Iterable[str], checks_capacity: bool = True, prospect: Prospect | None = None
) -> Survival:
    """Judge the units of an application.  Only with ``checks_capacity`` are machines, images and sites judged."""
    units = list(units)
    if call.fleet.is_outdated:
        return Survival("unknown", ("the cluster has no leader",))
    ties = await _ties(call, units)
    prospect = prospect or await Prospect.present(call)
    logins = await _logins(call, ties, checks_capacity, prospect)
    return await _judge(call, units, ties, checks_capacity, prospect, logins)


def units_of(fleet: FleetMirror, application: str) -> list[str]:
    """Return the stored units of an application's live release."""
    record = fleet.find(AppRecord, APPS, application)
    if record is None:
        return []
    stored = fleet.stored_units()
    parts = contents(fleet, application, record.current).parts
    return [unit for part in parts for unit in stored.all_instances(part) or [part] if unit in stored]


async def _logins(call: Call, ties: _Ties, checks_capacity: bool, prospect: Prospect) -> list[Login]:
    """Judge the login services that the routes ask, each with its whole application, but without its own logins."""
    asked = {auth.host: auth for spec in ties.specs for route in spec.routes if (auth := route.options.auth)}
    judged = {spec.application for spec in ties.specs}
    found = []
    for host, auth in sorted(asked.items()):
        for service in await call.read(partial(login_services, auth=auth), linearizable=False):
            owners = (owner_of_unit(call.fleet, unit) for unit in service.units)
            application = next(owners, service.application)
            if application and application in judged:
                continue
            judged.add(application)
            units = units_of(call.fleet, application) if application else service.units
            command = argosy("app", "status", application) if application else argosy("unit", "list")
            verdict = await _judge(call, units, await _ties(call, units), checks_capacity, prospect) if units else None
            found.append(Login(host, command, verdict))
    return found


async def _judge(
    call: Call, units: list[str], ties: _Ties, checks_capacity: bool, prospect: Prospect, logins: Sequence[Login] = ()
) -> Survival:
    found = list(_of_cluster(call.fleet, ties, prospect))
    machines = await _machines(call, prospect) if checks_capacity else Placements()
    found += await _of_machines(call, ties, machines)
    capacity = await _capacity(call, units, prospect) if checks_capacity and not found else Capacity()
    found += capacity.obstacles
    ties.unjudged -= capacity.judged
    found = await _with_equipment(call, ties, found, prospect)
    found += await _of_services(call, ties, machines, prospect)
    found += await _of_secrets(call, ties)
    found += _of_dependencies(call.fleet, ties)
    if machines.machines and not prospect.gone and not any(obstacle.is_certain for obstacle in found):
        found += await spare_images.missing(call, ties.specs)
    found += [obstacle for login in logins for obstacle in login.of_machines(found)]
    verdict = _verdict(ties, found, capacity)
    if not checks_capacity or not call.fleet.index(Locations).domains():
        return verdict
    subject = site_survival.Subject(ties.specs, _wanted(call.fleet, units), ties.needs_storage, verdict, logins)
    return await site_survival.judge(call, subject, prospect)


async def of_votes(call: Call, prospect: Prospect) -> Survival:
    """Judge only the quorum, which every application needs."""
    ties = _Ties(call.fleet)
    verdict = _verdict(ties, await _with_equipment(call, ties, _of_quorum(prospect.votes), prospect), Capacity())
    return await site_survival.judge(call, site_survival.Subject((), set(), False, verdict), prospect)


async def of_release(
    call: Call, name: str, release: Contents, replicated: Collection[str], platforms: dict[str, tuple[str, ...]]
) -> Survival:
    """The answer for a planned release, without a check of the capacity."""
    ties = _Ties(call.fleet, replicated)
    pace = Pace(call.actor)
    for file, part in release.parts.items():
        is_started_later = not part.units and "@" not in file  # as by a timer
        for unit in ([file] if is_started_later else part.units) if file.endswith(".service") else ():
            ties.add(unit, spec := parser.load_shared(unit, part.content))
            await pace.spend(len(part.content))
            if not spec.volumes:
                break
    ties.loose_data = []  # The release may be the remedy.
    prospect = await Prospect.present(call)
    machines = await _machines(call, prospect)
    machines.image_platforms[name] = platforms
    found = list(_of_cluster(call.fleet, ties, prospect))
    found += await _of_machines(call, ties, machines)
    found = await _with_equipment(call, ties, found, prospect)
    found += await _of_services(call, ties, machines, prospect)
    logins = await _logins(call, ties, checks_capacity=False, prospect=prospect)
    found += [obstacle for login in logins for obstacle in login.of_machines(found)]
    return _verdict(ties, found, Capacity())


async def _with_equipment(call: Call, ties: _Ties, obstacles: list[Obstacle], prospect: Prospect) -> list[Obstacle]:
    """Complete the commands that add machines."""
    if all(obstacle.fix != _ADD_MACHINE for obstacle in obstacles):
        return obstacles
    needed = await equipment.needed(call)
    if ties.local - ties.chosen:  # The volumes of a planned release do not exist yet.
        needed = needed._replace(storage=True)
    fix = needed.add_machines(FIRST_VOTERS - len(prospect.votes.members))
    return [replace(obstacle, fix=fix) if obstacle.fix == _ADD_MACHINE else obstacle for obstacle in obstacles]


def _is_too_large(fleet: FleetMirror) -> bool:
    return len(fleet.items(UNITS)) > _UNITS_MAX


async def _machines(call: Call, prospect: Prospect) -> Placements:
    """The live machines, without their units; none if the cluster is too large."""
    if _is_too_large(call.fleet):
        return Placements()
    async with view_of(call) as view:
        machines = {key: machine for key, machine in view.state.machines.items() if key not in prospect.gone}
        return Placements(machines, image_platforms=dict(view.state.image_platforms))


def _verdict(ties: _Ties, found: list[Obstacle], capacity: Capacity) -> Survival:
    """``reasons`` names all obstacles of some kinds in one sentence."""
    summaries = {
        ObstacleKind.LOCAL_VOLUME: f"not replicated: {some(map(ties.shown, ties.local))}",
        ObstacleKind.PINNED: f"pinned to a machine: {some(ties.pinned)}",
    }
    certain = [obstacle for obstacle in found if obstacle.is_certain]
    reasons = list(dict.fromkeys(summaries.get(obstacle.kind, obstacle.reason) for obstacle in certain or found))
    if ties.written:
        reasons.append(f"would wait for written data: {some(set(ties.written.values()))}")
    obstacles = tuple(dict.fromkeys((*certain, *found)))[:_OBSTACLES_MAX]
    answer: Literal["yes", "no", "unknown"] = "no" if certain else "unknown" if found else "yes"
    return Survival(
        answer, tuple(shortened(reasons, _REASONS_MAX)), capacity.is_checked, obstacles, capacity.is_memory_checked
    )


async def _capacity(call: Call, units: list[str], prospect: Prospect) -> Capacity:
    """Check whether those of the units that are meant to run have room after any loss."""
    if _is_too_large(call.fleet):
        return unchecked(f"the cluster has more than {_UNITS_MAX:,} units")
    wanted = _wanted(call.fleet, units)
    async with prospect.placements(call) as state:
        return await CapacityCheck(wanted, state, Pace(call.actor)).run()


def _wanted(fleet: FleetMirror, units: list[str]) -> set[str]:
    records = {unit: fleet.unit(unit) for unit in units if "@." not in unit}
    return {unit for unit, record in records.items() if record is not None and record.desired is not Desired.INACTIVE}


async def _of_secrets(call: Call, ties: _Ties) -> list[Obstacle]:
    found = []
    pace = Pace(call.actor)
    for unit in (spec.name.full for spec in ties.specs if not spec.is_global and not spec.is_job):
        for machine in call.fleet.machines_of(unit):
            found += [cannot_fail_over(unit, secret) for secret in missing_secrets(call.fleet, unit, machine)]
        await pace.rows()
    return list(dict.fromkeys(found))


def _of_dependencies(fleet: FleetMirror, ties: _Ties) -> Iterator[Obstacle]:
    """Yield the running services that would wait for an unhealthy dependency on their next machines."""
    states = unit_states(fleet)
    awaited = cache(states.awaited)
    for spec in (spec for spec in ties.specs if spec.is_service and spec.related):
        if not any(state.active == "active" for state in fleet.states_of(spec.name.full).values()):
            continue
        for other, hold in start_order.obstacles(spec, awaited, is_resumed=True):
            reason = f"{spec.name.full} could not start again, because {hold.reason}"
            yield Obstacle(ObstacleKind.DEPENDENCY, other, reason, "Repair that", argosy("unit", "status", other))


async def _of_architectures(call: Call, ties: _Ties, state: Placements) -> list[Obstacle]:
    found = []
    pace = Pace(call.actor)
    for spec in (spec for spec in ties.specs if spec.volumes):
        host = state.machines.get(min(call.fleet.machines_of(spec.name.full), default=""))
        found += architectures.of_failover(spec, ties.local, state, host.architecture if host is not None else "")
        await pace.count(len(state.machines))
    return found


def _of_quorum(votes: Votes) -> list[Obstacle]:
    facts = absence.Facts(votes)
    losses = (absence.Machine(voter, votes.names[voter]) for voter in sorted(votes.voters))
    return list(dict.fromkeys(obstacle for lost in losses for obstacle in absence.obstacles(facts, lost)))


def _of_cluster(fleet: FleetMirror, ties: _Ties, prospect: Prospect) -> Iterator[Obstacle]:
    """What keeps the cluster from moving the units."""
    yield from _of_quorum(prospect.votes)
    accepting, drained = _first_machines(fleet, prospect.gone)
    if accepting < 2 <= accepting + len(drained):
        reason = "no second machine accepts units, because the others are drained or in quarantine"
        yield Obstacle(
            ObstacleKind.DRAINED, "", reason, "Let one take units again", argosy("machine", "undrain", drained[0])
        )
    for volume in sorted(ties.local):
        yield _local_volume(volume, ties, has_storage=CLUSTER in fleet.items(CLUSTER))
    yield from ties.loose_data
    for unit in sorted(ties.pinned):
        remedy = "Remove its node.hostname constraint or MachineID=, and deploy again"
        yield Obstacle(ObstacleKind.PINNED, unit, f"{unit} is pinned to a machine", remedy, is_chosen=True)
    if ties.needs_storage:
        fix = argosy("storage", "status")
        if not (status := status_of(fleet.items(STATUS).get(STATUS))).survives_a_loss:
            yield Obstacle(
                ObstacleKind.STORAGE, "", f"the storage is not healthy: {status.reason}", "See what it waits for", fix
            )
        if len(mounters(fleet.items).keys() - prospect.gone) < 2:
            yield equipment.no_second_mounter(fleet)


def _first_machines(fleet: FleetMirror, gone: Collection[str]) -> tuple[int, list[str]]:
    """Count the live machines that accept units, up to two, and name the drained ones that were passed over."""
    accepting = 0
    drained = list[str]()
    for key in fleet.items(MACHINES):
        if not fleet.is_alive(machine := name_in(MACHINES, key)) or machine in gone:
            continue
        orders = fleet.orders(machine)
        if orders.drain or orders.quarantine:
            drained.append(fleet.machine_name(machine))
        elif (accepting := accepting + 1) == 2:
            break
    return accepting, sorted(drained)


async def _of_machines(call: Call, ties: _Ties, state: Placements) -> list[Obstacle]:
    """What all machines but one are known to lack.  One instance stands for those with the same image and devices."""
    containers = {
        (spec.name.prefix, container.image, repr((container.devices, container.device_requests))): spec
        for spec in reversed(ties.specs)
        if (container := spec.container) is not None
    }
    devices = list[Obstacle]()
    platforms = list[Obstacle]()
    pace = Pace(call.actor)
    for spec in reversed(containers.values()):
        devices += of_devices(spec, state.machines.values())
        platforms += image_obstacles.of_platforms([spec], state)
        await pace.count(len(state.machines))
    return [*equipment.of_engines(ties.specs, state.machines.values()), *devices, *platforms]


def _local_volume(volume: str, ties: _Ties, has_storage: bool) -> Obstacle:
    fix = argosy("volume", "replicate", volume)
    if not has_storage:
        fix = f"{argosy('storage', 'enable')} && {fix}"
    is_chosen = volume in ties.chosen
    reason = f"{ties.shown(volume)} is not replicated"
    remedy = "If its data matters, replicate it" if is_chosen else "Replicate it"
    if volume in ties.written:
        reason += f", and {ties.written[volume]} would wait for the data that it has written there"
        remedy = f"{loss.DECLARE_CACHE}. Otherwise, replicate the volume"
    return Obstacle(ObstacleKind.LOCAL_VOLUME, volume, reason, remedy, fix, is_chosen=is_chosen)


async def _of_services(call: Call, ties: _Ties, machines: Placements, prospect: Prospect) -> list[Obstacle]:
    """What the units would lose if they moved."""
    found = [obstacle for spec in ties.specs for obstacle in of_container(spec)]
    if any(spec.routes for spec in ties.specs):
        found += await _of_ingress(call, prospect.gone)
    if machines.machines:
        found += await image_obstacles.of_sources(call, ties.specs, machines)
    found += await _of_architectures(call, ties, machines)
    if ties.unjudged:
        reason = f"check that a second machine meets the constraints of {some(ties.unjudged)}"
        fix = argosy("machine", "list")
        found.append(
            Obstacle(ObstacleKind.CONSTRAINT, min(ties.unjudged), reason, "Compare the metadata", fix, is_certain=False)
        )
    return found


async def _of_ingress(call: Call, gone: frozenset[str]) -> list[Obstacle]:
    serving = await call.read(lambda store: list(items_below(store, SERVING)), linearizable=False)
    if sum(name_in(SERVING, key) not in gone for key in serving) != 1 or len(call.fleet.items(MACHINES)) == 1:
        return []
    reason = "only one machine runs the ingress, which serves its routes"
    return [Obstacle(ObstacleKind.INGRESS, "", reason, "See why the others do not", argosy("ingress", "list"))]


async def unreplicated(call: Call, only: str = "") -> list[Problem]:
    """The applications with local volumes that have not opted out; ``only`` selects one."""
    fleet = call.fleet
    found = []
    for app in [only] if only else sorted(name_in(APPS, key) for key in fleet.items(APPS)):
        if key_of(CLONES, app) in fleet.items(CLONES):
            continue
        ties = await _ties(call, units_of(fleet, app))
        if volumes := ties.local - ties.chosen:
            found.append(
                Problem(
                    check=Check.UNITS,
                    id=f"not-replicated/{app}",
                    app=app,
                    summary=f"{app} does not survive the loss of a machine",
                    reason=f"not replicated: {some(map(ties.shown, volumes))}",
                    remedy="Declare each volume as local, with 'x-argosy: {storage: local}', or replicate it, "
                    "which stops its services for the last part of the copy",
                    fix=argosy("volume", "replicate", min(volumes)),
                    details=argosy("app", "status", app),
                )
            )
        await call.actor.sleep(0)
    return found
