"""Finds out what new machines need for this cluster, and what its members lack."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence

from actors.pace import Pace
from actors.replica.window import scan_items
from actors.storage.server_requests import Members
from argosy_core.rules.apps.records import APPS
from argosy_core.rules.machine_verdict import is_cut_off
from argosy_core.rules.network.records import CONFIG as NETWORK_CONFIG
from argosy_core.rules.records import VOLUMES, VolumeCopy
from argosy_core.rules.scheduling.placement import Candidate
from argosy_core.rules.storage.cluster import CLUSTER
from argosy_core.rules.troubles.equipment import Equipment
from argosy_core.rules.troubles.failover.survival import Obstacle, ObstacleKind
from argosy_core.rules.troubles.trouble import argosy
from argosy_core.rules.unitfile.spec import UnitSpec
from kernel.defects import report_if_defect

from ..call import Call
from ..fleet_mirror import FleetMirror
from .examiner import app_of

#: Seconds that a voter has to say whether it has Ceph.
_ANSWER_S = 3.0


def uses_docker(fleet: FleetMirror) -> bool:
    """Return whether a machine of the cluster has an engine for containers."""
    return any(machine.engine for machine in fleet.machines().values())


async def needed(call: Call) -> Equipment:
    """Return what a new machine needs in order to take over from the others."""
    await call.actor.sleep(0)  # The caller has usually looked at all machines in this turn.
    has_storage = CLUSTER in call.fleet.items(CLUSTER)
    return Equipment(docker=uses_docker(call.fleet), storage=has_storage or await _has_application_data(call))


async def _has_application_data(call: Call) -> bool:
    if not call.fleet.items(APPS):
        return False
    pace = Pace(call.actor)
    for _, item in scan_items(call.fleet.items(VOLUMES)):
        if any(app_of(call.fleet, unit) for unit in VolumeCopy.load(item.value).units):
            return True
        await pace.rows()
    return False


async def before_storage(call: Call) -> list[str]:
    """Return the commands without which ``storage enable`` would fail."""
    if call.host.ports.storage_servers is None:
        return []
    fleet = call.fleet
    members = Members(call.actor, call.host.router, call.host.ports.clock, call.host.machine)
    without_ceph = []
    for voter in filter(fleet.is_alive, (await call.status()).voters):
        try:
            fitness = await members.fitness(voter, _ANSWER_S)
        except Exception as error:  # It is cut off, is restarting, or runs only the store.
            report_if_defect(error)
            continue  # 'storage enable' asks again, and names what is missing.
        if fitness.problems and fitness.free and not fitness.ceph:  # A host without root offers no space.
            without_ceph.append(fleet.machine_name(voter))
    commands = [Equipment(storage=True).install_on(without_ceph)] if without_ceph else []
    if not await call.read(lambda store: NETWORK_CONFIG in store.live, linearizable=False):
        commands.append(argosy("network", "enable"))
    return commands


def of_engines(specs: Sequence[UnitSpec], machines: Collection[Candidate]) -> Iterator[Obstacle]:
    """Yield an obstacle if there are containers, and all machines but one lack an engine."""
    lacking = [machine.name for machine in machines if not machine.has_engine]
    if lacking and len(machines) - len(lacking) < 2 and any(spec.container is not None for spec in specs):
        fix = Equipment(docker=True).install_on(lacking)
        yield Obstacle(ObstacleKind.ENGINE, "", "no second machine can run containers", "Install Docker", fix)


def no_second_mounter(fleet: FleetMirror) -> Obstacle:
    """Return the obstacle of a cluster in which at most one machine can mount replicated volumes."""
    reason = "no second machine can mount replicated volumes"
    machines = fleet.machines().values()
    lacking = [machine.name for machine in machines if machine.cannot_mount and not is_cut_off(machine.cannot_mount)]
    if lacking:
        return Obstacle(ObstacleKind.STORAGE, "", reason, "Install Ceph", Equipment(storage=True).install_on(lacking))
    return Obstacle(ObstacleKind.STORAGE, "", reason, "Bring the other machines back", argosy("machine", "list"))
