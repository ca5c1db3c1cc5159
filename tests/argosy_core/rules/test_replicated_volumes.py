"""The key ``VolumeStorage=``, the homes of block volumes, and their folders in containers."""

from __future__ import annotations

import pytest

from argosy_core.rules.container.arguments import MountedFolder, run_arguments
from argosy_core.rules.container.replicated import with_folders
from argosy_core.rules.scheduling import volume_homes as homes
from argosy_core.rules.scheduling.placement import Candidate, Placements
from argosy_core.rules.storage.volumes import new_volume
from argosy_core.rules.unitfile import parser
from argosy_core.rules.unitfile.spec import UnitSpec


def _spec(more: str = "", name: str = "db") -> UnitSpec:
    return parser.load(f"{name}.service", f"[Container]\nImage=localhost/db\nVolume=data:/data\n{more}\n")[0]


@pytest.mark.parametrize(
    ("value", "complaint"),
    [
        ("data", "expected VOLUME block"),
        ("other block", "is not a volume of this unit"),
        ("data block size=1K", "is not between 16M and 16T"),
        ("data block fast", "is not an option"),
        ("data local size=1G", "has no options"),
        ("data block\n[X-Fleet]\nGlobal=yes", "make it shared"),
    ],
)
def test_a_wrong_line_is_refused(value: str, complaint: str) -> None:
    with pytest.raises(ValueError, match=complaint):
        _spec(f"[X-Argosy]\nVolumeStorage={value}")


def _on_lost_machine(*specs: UnitSpec) -> Placements:
    state = Placements({name: Candidate(name, name, memory=size << 30) for name, size in (("a", 1), ("b", 2))})
    state.volumes.set_replicated("data", new_volume("data", "1"))
    for spec in specs:
        state.set_spec(spec.name.full, spec)
        state.volumes.bind(spec, "lost", "lost")
    return state


def test_a_volume_goes_where_all_its_units_fit() -> None:
    state = _on_lost_machine(*(_spec("[X-Argosy]\nMemory=1G", name) for name in ("db", "worker")))
    assert homes.choose(homes.group_of("data", state, lambda _: state.units), state) == "b"
    assert not state.where and list(state.volumes.copies("data")) == ["lost"]


def test_a_unit_that_was_placed_as_its_volume_left_gives_it_no_second_home() -> None:
    state = _on_lost_machine(_spec())
    assert state.volumes.bind(_spec(name="late"), "a", "a") == {}


def test_a_container_gets_folders_for_replicated_volumes_only() -> None:
    spec = _spec("Volume=local:/local\nVolume=data:/raw:nocopy,U\nMount=type=volume,source=data,target=/ro,readonly")
    run = with_folders(run_arguments(spec.container, "db.service", {}, {}, {}, {}), {"data": "/mnt/d"})
    options = run.create["HostConfig"]
    assert options["Binds"] == ["/mnt/d:/data:rw", "local:/local", "/mnt/d:/raw:rw"]
    assert options["Mounts"] == [{"Type": "bind", "Source": "/mnt/d", "Target": "/ro", "ReadOnly": True}]
    assert run.preparation.folders[1] == MountedFolder("/mnt/d", "/raw", False, (-1, -1), True)
    assert not run.preparation.chowned
