"""Volumes: which ones a unit uses, and where it may run because of them."""

from __future__ import annotations

import pytest

from argosy_core.rules.records import VOLUME_UNITS_MAX, VolumeCopy
from argosy_core.rules.scheduling.placement import Candidate, Placements, choose, preempt, refusal
from argosy_core.rules.unitfile import parser
from argosy_core.rules.unitfile.spec import UnitSpec

SERVICE = "[Service]\nExecStart=/bin/db\nStateDirectory=shop\n"


def load(name: str, text: str) -> UnitSpec:
    return parser.load(name, text)[0]


def cluster(*specs: UnitSpec, machines: int = 3) -> Placements:
    state = Placements({f"m{n}": Candidate(f"m{n}", f"m{n}") for n in range(1, machines + 1)})
    state.units = {one.name.full: one for one in specs}
    return state


def test_a_unit_has_named_volumes_and_state_directories() -> None:
    """Paths of the machine, anonymous volumes and caches belong to nobody."""
    text = (
        "[Container]\nImage=a:1\nVolume=pgdata:/data:ro\nVolume=/srv:/srv:z\nVolume=/tmp:/t\nVolume=/anonymous\n"
        "Mount=type=volume,source=logs,target=/logs\nMount=type=volume,target=/x\n"
    )
    assert load("db.service", text).volumes == ("pgdata", "logs")
    assert load("db.service", SERVICE + "CacheDirectory=c\n").volumes == ("/var/lib/shop",)
    assert load("db@2.service", SERVICE + "StateDirectory=db/%i\n").volumes == ("/var/lib/shop", "/var/lib/db/2")
    assert load("db.service", SERVICE + "[X-Fleet]\nGlobal=yes\n").volumes == ()


def test_shared_volumes_follow_the_unit() -> None:
    """They are named as `volume list` shows them; the unit is exclusive all the same."""
    spec = load("db.service", SERVICE + "[X-Argosy]\nSharedVolumes=/var/lib/shop\n")
    assert spec.volumes == () and spec.on_partition == "stop"
    with pytest.raises(parser.UnitFileError, match="'data' is not a volume of this unit: one of /var/lib/shop"):
        load("db.service", SERVICE + "[X-Argosy]\nSharedVolumes=data\n")


def test_a_unit_with_a_volume_is_exclusive_by_default() -> None:
    """Two copies would write to different data."""
    assert load("db.service", SERVICE).on_partition == "stop"
    assert load("db.service", SERVICE + "[X-Argosy]\nOnPartition=keep\n").on_partition == "keep"


def test_a_unit_stays_with_its_data_and_others_join_it() -> None:
    """Also with more units there than elsewhere; nor is room made for it on another machine."""
    db, dump = load("db.service", SERVICE), load("dump.service", SERVICE + "[X-Argosy]\nPriority=90\nCpu=1\n")
    state = cluster(db, dump)
    state.volumes.set("/var/lib/shop", "m2", VolumeCopy("m2", ("db.service",)))
    state.place("other.service", "m2")
    assert choose(db, state) == ("m2", dict.fromkeys(("m1", "m3"), "its volume /var/lib/shop is on m2"))
    assert choose(dump, state)[0] == "m2"
    state.drop_machine("m2")
    assert choose(db, state)[0] == "" and preempt(dump, state) == ("", [])


def test_instances_of_a_template_have_a_copy_on_each_machine() -> None:
    """Each instance goes back to its own; a unit of another kind runs where one of them is."""
    specs = [load(f"db@{n}.service", SERVICE) for n in (1, 2)]
    dump = load("dump.service", SERVICE)
    state = cluster(*specs, dump)
    state.volumes.set("/var/lib/shop", "m3", VolumeCopy("m3", ("db@1.service",)))
    assert choose(specs[0], state)[0] == "m3"
    assert choose(specs[1], state)[0] == "m1"
    assert choose(dump, state)[0] == "m3"


@pytest.mark.parametrize("application", ["", "Application=shop"])
def test_only_the_instances_of_an_application_share_the_copy_that_they_are_to_run_with(application: str) -> None:
    spec = load("db@2.service", SERVICE + f"[X-Argosy]\nWithVolumes=/var/lib/shop\n{application}\n")
    state = cluster(spec)
    state.volumes.set("/var/lib/shop", "m3", VolumeCopy("m3", ("db@1.service",)))
    assert (choose(spec, state)[0] == "m3") == bool(application)


def test_nothing_runs_with_a_volume_that_is_being_moved() -> None:
    """Not even where it is."""
    db = load("db.service", SERVICE)
    state = cluster(db)
    copy = VolumeCopy("m1", ("db.service",), target="m2")
    assert state.volumes.set("/var/lib/shop", "m1", copy) == {"db.service"}
    assert choose(db, state)[1]["m1"] == "its volume /var/lib/shop is being moved to m2"
    assert VolumeCopy.load(copy.dump()) == copy
    assert state.volumes.set("/var/lib/shop", "m1", None) == {"db.service"}
    assert choose(db, state)[0] == "m1"


def test_the_units_of_a_volume_are_limited() -> None:
    """Jobs come and go by the thousand; the last ones are remembered."""
    copy = VolumeCopy("m1", tuple(f"job@{n}.service" for n in range(VOLUME_UNITS_MAX)))
    assert len(copy.with_unit("new.service").units) == VOLUME_UNITS_MAX
    assert copy.with_unit("new.service").units[-1] == "new.service"


def test_no_instance_starts_with_a_volume_that_is_being_moved() -> None:
    """A new instance would write to the copy that is being read."""
    new = load("db@2.service", SERVICE)
    state = cluster(new)
    state.volumes.set("/var/lib/shop", "m1", VolumeCopy("m1", ("db@1.service",), target="m2"))
    assert choose(new, state).refusals["m1"] == "its volume /var/lib/shop is being moved to m2"


def with_volumes(name: str, *volumes: str) -> UnitSpec:
    return load(name, f"[Service]\nExecStart=/bin/db\nStateDirectory={' '.join(volumes)}\n")


def test_a_new_volume_is_created_beside_those_that_other_units_use_with_it() -> None:
    """Also through a volume that nobody has used yet, and also if that machine has more units."""
    writer = with_volumes("writer.service", "c")
    state = cluster(writer, with_volumes("ab.service", "a", "b"))
    state.volumes.set("/var/lib/a", "m3", VolumeCopy("m3", ("first.service",)))
    state.place("first.service", "m3")
    assert choose(writer, state).machine == "m1"
    state.set_spec("bc.service", with_volumes("bc.service", "b", "c"))
    assert choose(writer, state).machine == "m3"
    state.set_spec("bc.service", None)
    assert choose(writer, state).machine == "m1"


def test_instances_with_several_volumes_are_not_drawn_together() -> None:
    specs = [with_volumes(f"db@{n}.service", "common", "own%i") for n in ("", 1, 2)]
    state = cluster(*specs)
    for volume in specs[1].volumes:
        state.volumes.set(volume, "m1", VolumeCopy("m1", ("db@1.service",)))
    state.place("db@1.service", "m1")
    assert choose(specs[2], state).machine == "m2"


def test_a_machine_that_cannot_write_gets_only_units_whose_data_it_has() -> None:
    """Units that are there stay."""
    db, web = load("db.service", SERVICE), load("web.service", "[Service]\nExecStart=/bin/web\n")
    state = cluster(db, web)
    state.set_machine(Candidate("m1", "m1", cannot_write=True))
    state.volumes.set("/var/lib/shop", "m1", VolumeCopy("m1", ("db.service",)))
    assert choose(web, state) == ("m2", {"m1": "it cannot write to its disk"})
    assert choose(db, state).machine == "m1"
    state.place("web.service", "m1")
    assert refusal(web, state.machines["m1"], state) == ""
