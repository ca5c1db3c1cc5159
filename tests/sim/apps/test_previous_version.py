"""A host that returns to the previous version reads what deployments have stored, and finishes their rollouts."""

from __future__ import annotations

import json
import subprocess
from pathlib import Path

import pytest

from argosy_core.rules.deploy import rollout
from argosy_core.rules.deploy.census import Target
from argosy_core.rules.unitfile.directives.rollout_policy import policy
from kernel.sim import Faults, World

from ...previous import python_for, unpack_previous
from .data.test_handovers import EDITS, writers_in
from .data.writers import Service

READ = """
from fleet import records as r
from fleet.apps import records as a
kinds = {
    r.UNITS: r.UnitRecord.load, r.PLACES: r.PlaceRecord.load, r.STATES: r.StateRecord.load, r.VERSIONS: r.load_versions,
    r.ROLLOUTS: r.RolloutRecord.load, r.VOLUMES: r.VolumeCopy.load, r.MACHINES: r.MachineRecord.load,
    r.ALIVE: r.AliveRecord.load, a.APPS: a.AppRecord.load, a.RELEASES: a.Contents.load,
}
for prefix, load in kinds.items():
    assert [load(value.encode("latin-1")) for key, value in given if key.encode().startswith(prefix)], prefix
"""
#: As in that version's leader, the targets come from the stored units.
FINISH = """
from msgspec.structs import replace
from fleet.deploy import rollout
record, versions = rollout.RolloutRecord.load(given[0].encode()), given[1]
for now in range(10, 100):
    targets = {name: rollout.Target(version, name != "t0", name == "t0") for name, version in versions.items()}
    step = rollout.step(replace(record, targets=tuple(sorted(targets))), targets, now)
    record, versions = step.record, versions | dict.fromkeys(step.change, step.version)
print(record.phase, *record.failed, *set(versions.values()))
"""


@pytest.fixture(scope="module")
def previous(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return unpack_previous(tmp_path_factory.mktemp("previous"))


def run_in(source: Path, program: str, given: object) -> str:
    head = "import json, os, sys, fleet\nassert fleet.__file__.startswith(os.getcwd())\ngiven = json.load(sys.stdin)"
    return subprocess.check_output(
        [python_for(source), "-c", head + program], cwd=source, input=json.dumps(given), text=True
    )


def test_it_reads_the_records_of_a_handover_a_rollback_and_a_repair(
    previous: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with World(1, Faults()) as world:
        site, (old, new), written = writers_in(world, "volume", monkeypatch), EDITS["rename"], set()
        live = site.shop.fleet.machines[0].host.raft.view.store.live

        def collect() -> None:
            written.update((key.decode(), item.value.decode("latin-1")) for key, item in live.items())
            world.call_later(0.05, collect)

        collect()
        assert not site.deploy({**old, "web@": Service()}, 2)
        site.shop.release(site.texts({**new, "web@": Service("", "2"), "last": Service("", "bad", "web@")}))
        site.shop.stage.wait(lambda: any('"is_undo"' in item.value.decode("latin-1") for item in live.values()), 120)
        assert not site.deploy({**new, "web@": Service("", "3")}, 2)
    for field in ("writes", "is_young", "healthy", "is_proven", "inherited"):
        assert any(f'"{field}":' in value for _, value in written), field
    run_in(previous, READ, sorted(written))


def test_it_finishes_a_rollout_with_unnamed_targets_and_a_failed_one(previous: Path) -> None:
    versions = {f"t{n}": "old" for n in range(3 * rollout.NAMED_MAX)}
    record = rollout.begin("old", "new", list(versions), policy("parallel 9, monitor 0, on-failure continue"), 0)
    for now in range(5):
        failed = {"t0": Target("new", False, True)} if now else {}
        step = rollout.step(record, {name: Target(version, True) for name, version in versions.items()} | failed, now)
        record, versions = step.record, versions | dict.fromkeys(step.change, step.version)
    assert run_in(previous, FINISH, [record.dump().decode(), versions]) == "done t0 new\n"
