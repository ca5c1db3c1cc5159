"""Three members of unequal size age, fill up and get damaged.  The tests share them."""

from __future__ import annotations

import mmap
import os
import re
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from argosy.drivers.ceph import helper
from argosy.drivers.ceph.servers import config, housekeeping, machine
from argosy_core.rules.storage import judgement
from argosy_core.rules.storage.status import Health
from kernel.ports.replicated import Kind, StorageTimeout, Stored

from ...waiting import PATIENCE_S
from ..standalone_ceph import install
from .lab import GIB, Lab, laboratory

pytestmark = [pytest.mark.skipif(os.geteuid() != 0, reason="Ceph's servers need root")]
MIB = 1 << 20
#: The monitors keep 500 maps at least, which would take minutes to exceed.
FEW_MAPS = """\
mon_min_osdmap_epochs = 10
paxos_service_trim_min = 5
osd_pg_stat_report_interval_max = 5
osd_pg_stat_report_interval_max_epochs = 5
osd_scrub_load_threshold = 1000
"""


@pytest.fixture(scope="module")
def lab(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    """Its daemons are started as 0.4.0 did."""
    install("ceph-mgr")
    with laboratory(tmp_path_factory.mktemp("lab"), (2 * GIB,) * 3, FEW_MAPS) as made:
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(config, "QUIET_MONITORS", ("# clog_to_monitors", "false"))
            patch.setattr(config, "TRIM_PAUSE", ("# osd_snap_trim_sleep_hdd", "5"))
            made.create()
        for number, own in enumerate(made.files):
            own.create_metadata_server(made.setup(number), made.ceph)
            made.start("mds", number)
        made.until("health", lambda: made.status().health is Health.HEALTHY)
        yield made


def test_questions_make_the_monitors_write_nothing(lab: Lab) -> None:
    def commits() -> int:
        return lab.read("report")["paxos"]["last_committed"]

    def is_quiet() -> bool:
        before = commits()
        lab.tend()
        lab.tool("ceph", "osd", "blocklist", "ls")
        return commits() == before

    lab.until("a survey without a commit", is_quiet)


def test_running_disks_free_deleted_snapshots_without_long_pauses(lab: Lab) -> None:
    name = "osd_snap_trim_sleep_hdd"
    lab.until("the setting", lambda: float(lab.read("config get", to=0, var=name)[name]) < 0.1)


def test_a_busy_monitor_has_no_deadline_for_a_new_pool(lab: Lab) -> None:
    """Ceph gives its test of the CRUSH map only as long as a monitor's lease, which is one second here."""
    assert lab.tool("ceph", "tell", "mon.*", "config", "get", "mon_osd_crush_smoke_test").count('"false"') == 3


def test_the_probes_need_every_placement_group(lab: Lab) -> None:
    """Otherwise a machine would not notice that one OSD is out of its reach."""
    folder = Path(helper.__file__).parent
    script = f"import sys\nsys.path.append('{folder}')\nfrom bindings.images import _PROBES\nprint(*_PROBES)"
    groups = {lab.read("osd map", pool="volumes", object=name)["pgid"] for name in lab.python(script).split()}
    assert len(groups) == machine.DATA_GROUPS


@pytest.mark.parametrize("kind", ["block", "shared"])
def test_a_trial_write_needs_the_storage_and_leaves_nothing(lab: Lab, kind: Kind) -> None:
    port = lab.port()
    volume = Stored(f"tried-{kind}", kind)
    port.create(volume, 32 * MIB)
    port.attach(volume)
    data = Path(port.mount(volume, sync=False))
    before = sorted(data.parent.iterdir())
    port.try_write(volume, PATIENCE_S)
    assert sorted(data.parent.iterdir()) == before
    disks = [daemon for (name, _), daemon in lab.daemons.items() if name == "osd"]
    for disk in disks:
        disk.send_signal(signal.SIGSTOP)
    try:
        with pytest.raises(StorageTimeout):
            port.try_write(volume, 1.0)
    finally:
        for disk in disks:
            disk.send_signal(signal.SIGCONT)
    port.flush(volume)
    port.detach(volume)
    port.delete(volume)


def test_all_data_has_three_places_beside_a_much_larger_disk(lab: Lab) -> None:
    def places() -> list[int]:
        (lab.folder / "map").write_bytes(lab.ceph.run("osd getmap"))
        listed = subprocess.check_output(
            ["osdmaptool", lab.folder / "map", "--clear-temp", "--test-map-pgs-dump"], text=True
        )
        return [len(found.split(",")) for found in re.findall(r"\t\[([\d,]+)\]", listed)]

    lab.ceph.run("osd crush reweight", name="osd.2", weight=0.1)  # as for 100 GB
    assert min(places()) < 3
    lab.tend()
    assert places() == [3] * 20
    lab.await_clean()


def test_the_maps_of_old_snapshots_are_trimmed(lab: Lab, monkeypatch: pytest.MonkeyPatch) -> None:
    def kept() -> tuple[int, int]:
        report = lab.read("report")
        deleted = sum(len(pool["snaps"]) for pool in report["osdmap"]["removed_snaps_queue"])
        return report["osdmap_last_committed"] - report["osdmap_first_committed"], deleted

    lab.python("for _ in range(25): pool.remove_self_managed_snap(pool.create_self_managed_snap())")
    maps, deleted = kept()
    assert maps > 50 and deleted >= 20
    monkeypatch.setattr(housekeeping, "MAPS_MAX", 30)
    monkeypatch.setattr(housekeeping, "DELETED_MAX", 0)
    lab.until("few maps", lambda: lab.tend() and (now := kept())[0] <= 30 and not now[1])
    lab.until("the end of the manager", lambda: not lab.read("mgr stat")["available"])
    assert not lab.tend().failure


@pytest.mark.parametrize("kind", ["block", "shared"])
def test_a_full_storage_can_be_freed(lab: Lab, kind: str) -> None:
    port, volume, spare = lab.port(), Stored("kept", kind), Stored("spare", kind)
    for one in (volume, spare):
        port.create(one, 16 * MIB)
    port.take_snapshot(volume, "old")
    limits = {"nearfull": 0.85, "backfillfull": 0.9, "full": 0.95}
    for name in limits:
        lab.ceph.run(f"osd set-{name}-ratio", ratio=0.001)
    try:
        lab.until("full disks", lambda: all(disk.is_full for disk in lab.survey().disks))
        port.delete_snapshot(volume, "old")
        assert port.snapshots(volume) == []
        for one in (volume, spare):
            port.delete(one)
    finally:
        for name, ratio in limits.items():
            lab.ceph.run(f"osd set-{name}-ratio", ratio=ratio)
        lab.until("room", lambda: not any(disk.is_full for disk in lab.survey().disks))


def test_an_idle_client_does_not_wait_for_a_disk_that_is_known_to_be_down(lab: Lab) -> None:
    """A takeover begins with this request.  With Ceph's defaults, it would wait for at least 10 s."""
    port = lab.port()
    port.create(Stored("moving"), 16 * MIB)
    primary = lab.read("osd map", pool="volumes", object="rbd_id.moving")["acting_primary"]
    for change in ("set", "unset"):  # uses up the client's subscription to the next map
        lab.ceph.run(f"osd {change}", key="noout")
    lab.daemons["osd", primary].send_signal(signal.SIGSTOP)
    try:
        lab.ceph.run("osd down", ids=[str(primary)], definitely_dead=True)
        lab.python("rbd.Image(pool, 'moving').close()")  # the other disks have taken over
        assert port._helper.ask(list[str], "block", "clients", "moving", timeout_s=9.9) == []
    finally:
        lab.daemons["osd", primary].send_signal(signal.SIGCONT)
        lab.await_clean()
    port.delete(Stored("moving"))


def test_a_damaged_disk_is_named_and_repaired(lab: Lab) -> None:
    """Ceph repairs up to five objects of a group by itself."""
    content = b"rows of the test" * 8192
    lab.python(f"pool.set_locator_key('one')\nfor n in range(8): pool.write_full(str(n), {content[:16]!r} * 8192)")
    group = lab.read("osd map", pool="volumes", object="one")["pgid"]
    lab.kill("osd", 1)
    with (lab.files[1].config.parent / "osd/block").open("r+b") as file, mmap.mmap(file.fileno(), 512 * MIB) as disk:
        while (at := disk.find(content)) >= 0:
            disk[at : at + 4] = b"flip"
            disk[at + len(content) - 4 : at + len(content)] = b"flip"
    lab.ceph.run("osd down", ids=["1"])
    lab.start("osd", 1)
    lab.await_clean()
    for command in ("deep_scrub", "scrub"):  # makes the periodic one due
        lab.ceph.run(command, to=group)
    survey = lab.until("the damage", lambda: (seen := lab.tend()) and any(g.damaged for g in seen.groups) and seen)
    status = judgement.status_of(lab.cluster, survey, {})
    assert status.health is Health.DEGRADED and status.copies == 2
    assert "m1: some of its copies are damaged" in status.reason
    assert judgement.current_copies(survey, [0, 1]) == 1
    lab.await_clean()
    assert lab.status().copies == 3
