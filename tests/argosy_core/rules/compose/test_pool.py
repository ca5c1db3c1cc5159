"""Where the scheduler puts the services of Compose files when machines differ."""

from __future__ import annotations

import pytest

from argosy.cli.apps.projects.folder import units_of
from argosy_core.rules.records import VolumeCopy
from argosy_core.rules.scheduling import placement
from argosy_core.rules.scheduling import volume_homes as homes
from argosy_core.rules.scheduling.placement import Candidate, Placements
from argosy_core.rules.troubles.failover import architectures
from argosy_core.rules.unitfile import dialect, names, parser

from .projects import project, refusal, volume

GIB = 1024**3


def spec(files, service="web"):
    """Return a unit as it is deployed, in the namespace of its application."""
    prefix = service.partition("@")[0]
    (file,) = (file for file in units_of(files).files if names.parse(file.name).prefix == f"{files.name}-{prefix}")
    return parser.load_shared(f"{files.name}-{service}.service", dialect.marked(file.merged()[0]))


def _cluster(*sizes, **facts):
    state = Placements()
    for number, size in enumerate(sizes):
        own = {name: values[number] for name, values in facts.items()}
        state.set_machine(Candidate(f"m{number}", f"m{number}", memory=size * GIB, **own))
    return state


def _place(state, unit, machine=""):
    state.set_spec(unit.name.full, unit)
    machine = machine or placement.choose(unit, state).machine
    state.place(unit.name.full, machine)
    return machine


def _replicas(count, deploy=None, **keys):
    files = project({"web": {"deploy": {"replicas": count, **(deploy or {})}, **keys}})
    return [spec(files, f"web@{number}") for number in range(1, count + 1)]


@pytest.mark.parametrize(("measured", "machines"), [(0, ["m2", "m0", "m1"]), (4 * GIB, ["m2"] * 3)])
def test_only_a_measurement_brings_replicas_together(measured, machines):
    state = _cluster(2, 2, 64)
    replicas = _replicas(3, mem_limit=16 * GIB)
    state.set_estimate(replicas[0].name.template, measured)
    assert [_place(state, replica) for replica in replicas] == machines


def test_within_a_zone_replicas_spread_over_machines():
    state = _cluster(64, 8, 64, 8, metadata=[(("zone", zone),) for zone in "aabb"])
    for number in (1, 3, 5, 7):
        _place(state, spec(project({f"other{number}": {}}), f"other{number}"), f"m{number % 4}")
    replicas = _replicas(4, {"placement": {"preferences": [{"spread": "node.labels.zone"}]}})
    assert [_place(state, replica) for replica in replicas] == ["m0", "m2", "m1", "m3"]


def _reserving(gib, priority, **keys):
    return {"mem_reservation": gib * GIB, "x-argosy": {"priority": priority}, **keys}


def test_a_victim_that_can_move_is_preferred_to_a_less_important_one():
    services = {"db": _reserving(2, 0, volumes=[volume("data")]), "worker": _reserving(2, 20), "web": _reserving(5, 80)}
    files = project(services, volumes={"data": {}})
    state = _cluster(8, 2)
    _place(state, spec(files, "db"), "m0")
    _place(state, spec(files, "worker"), "m0")
    assert placement.preempt(spec(files), state).victims == [spec(files, "worker").name.full]
    state.drop_machine("m1")
    assert placement.preempt(spec(files), state).victims == [spec(files, "db").name.full]


def test_a_pod_evicts_for_its_containers():
    side = {"network_mode": "service:web"}
    files = project({"web": _reserving(5, 80), "side": side, "worker": _reserving(5, 50)})
    state = _cluster(8)
    _place(state, spec(files, "worker"))
    web = spec(files)
    state.set_spec(web.name.full, web)
    pod = spec(files, "web-pod")
    assert placement.preempt(pod, state).victims == [spec(files, "worker").name.full]


@pytest.mark.parametrize("value", [101, -1, "high"])
def test_a_wrong_priority_is_refused_at_its_key(value):
    assert "priority" in refusal({"web": {"x-argosy": {"priority": value}}})


def test_a_priority_without_a_reservation_gets_a_warning():
    assert "without a reservation" in str(project({"web": {"x-argosy": {"priority": 80}}}).notes)
    assert "without a reservation" not in str(project({"web": _reserving(1, 80)}).notes)


def _database(*constraints):
    mount = {"type": "volume", "source": "data", "target": "/var/lib/postgresql/data"}
    keys = {"image": "postgres:17", "volumes": [mount], "deploy": {"placement": {"constraints": list(constraints)}}}
    return spec(project({"web": keys}, volumes={"data": {}}))


def test_a_database_that_may_change_its_architecture_is_reported_until_it_is_constrained():
    state = _cluster(8, 8, 8, architecture=["x86-64", "arm64", "x86-64"])
    (obstacle,) = architectures.of_failover(_database(), (), state, "x86-64")
    assert not architectures.of_failover(_database(obstacle.remedy.split("'")[1]), (), state)
    assert not architectures.of_failover(_database(), _database().volumes, state)


def test_a_volume_prefers_the_architecture_that_wrote_it():
    state = _cluster(8, 8, 8, architecture=["x86-64", "arm64", "x86-64"])
    database = _database()
    state.volumes.set(database.volumes[0], "m0", VolumeCopy("m0", (database.name.full,)))
    state.drop_machine("m0")
    assert homes.choose(homes.Group({database.volumes[0]: "m0"}, [database]), state) == "m2"


def test_a_restore_warns_only_of_a_known_change_of_architecture():
    database = _database()
    arm = {database.volumes[0]: "arm64"}
    (warning,) = architectures.of_restore([database], {database.volumes[0]: "x86-64"}, arm)
    assert "written on x86-64, and is restored on arm64" in warning
    assert not architectures.of_restore([database], arm, arm) and not architectures.of_restore([database], {}, arm)
