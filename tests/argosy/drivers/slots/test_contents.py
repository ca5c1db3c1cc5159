"""What a system contains, and what follows from that for a rollout or a rollback."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
from pathlib import Path

import pytest

from argosy.drivers import boot
from argosy.drivers.os_image import persistence
from argosy.drivers.slots import artefact, contents
from argosy_core.rules.updates import ceph_change, release, rollbacks
from kernel.ports.boot_record import BootRecord, Rollback, SlotImage, UpdateEnd
from kernel.ports.slot_contents import Programs, SlotComparison

from ....os import systems
from ....previous import python_for, unpack_previous, version_of

PACKAGES = "usr/lib/argosy/packages"
OLD = {
    PACKAGES: "ceph-osd\t16.2.15+ds-0+deb12u1\ndocker.io\t20.10.24+dfsg1-1+deb12u1\n",
    "usr/lib/argosy/lib/python3.11/site-packages/fleet/version.py": 'VERSION = "0.7.0"\n',
}
NEW = {PACKAGES: "argosy\t0.8.0\nceph-osd:amd64\t18.2.7+ds-1\ndocker.io\t1:26.1.5+dfsg1-9\n", "opt/picture": ""}
PRESENT = SlotImage("ok", "2.0", 2, "22" * 32)


def write(root: Path, files: dict[str, str]) -> Path:
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)
    return root


def build(system: Path) -> artefact.Artefact:
    out = system.with_suffix(".release")
    artefact.build(system, out, product="argosy", version="2.0", sequence=2, floor=0, created=1, expires=2)
    return artefact.Artefact(out)


def test_only_the_users_files_count_as_hidden(tmp_path: Path) -> None:
    old = write(tmp_path / "old", OLD)
    new = write(tmp_path / "new", NEW | {"etc/passwd": ""})
    for folder in persistence.FOLDERS:
        (new / folder).mkdir(exist_ok=True)
    persistence.record(new)
    persistence.prepare(new)
    write(new / persistence.STORE, {"home/debian/.bashrc": "", "root/.ssh/authorized_keys": ""})
    assert contents.compare(new, old) == SlotComparison(Programs("0.8.0", 18, 26), Programs("0.7.0", 16, 20))

    write(new / persistence.STORE, {"srv/data/db": "", "root/.env": "", "root/a": "", "root/b": ""})
    compared = contents.compare(new, old)
    _, hidden = rollbacks.objections(compared, is_member=False, is_forced=False)
    assert "would hide files such as /root/.env, /srv/data/db," in hidden
    assert not list(rollbacks.objections(compared, is_member=False, is_forced=True))
    assert not contents.compare(new, new).hidden_files


def test_an_edited_copy_is_hidden_but_a_mounted_share_is_not(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    old = write(tmp_path / "old", OLD)
    new = write(tmp_path / "new", NEW)
    for folder in persistence.FOLDERS:
        (new / folder).mkdir(exist_ok=True)
    persistence.record(new)
    write(new / persistence.STORE, {"opt/picture": "edited", "mnt/share/backups/config": ""})
    monkeypatch.setattr(os.path, "ismount", lambda path: Path(path).name == "share")
    assert contents.compare(new, old).hidden_files == ("/opt/picture",)


@pytest.mark.parametrize(("argosy", "reason"), [("", "does not state"), ("0.6.0", "nothing older than 0.7.0")])
def test_no_flag_returns_to_a_version_that_may_not_open_the_store(argosy: str, reason: str) -> None:
    compared = SlotComparison(Programs("0.8.0"), Programs(argosy))
    [objection] = rollbacks.objections(compared, is_member=False, is_forced=True)
    assert reason in objection


@pytest.mark.parametrize(
    ("slots", "last", "reason"),
    [
        ({}, None, "that it was installed with"),
        ({"B": PRESENT}, None, "is empty"),
        ({"B": PRESENT, "A": SlotImage("writing", "3.0", 3)}, None, "3.0 in its other slot is incomplete"),
        ({"B": PRESENT, "A": SlotImage("ok", "3.0", 3)}, None, "3.0 has replaced the previous system"),
        ({"B": PRESENT, "A": SlotImage("ok", "1.0", 1)}, UpdateEnd(), "in the middle of an update"),
    ],
)
def test_the_other_slot_must_have_an_earlier_system(slots, last: UpdateEnd | None, reason: str) -> None:
    record = BootRecord(active="B", slots=slots, last=last)
    assert reason in rollbacks.why_no_previous(record, "B", has_installed_slot=False)


@pytest.mark.skipif(
    not all(map(shutil.which, ("mksquashfs", "veritysetup"))), reason="apt-get install squashfs-tools cryptsetup-bin"
)
def test_a_release_states_its_ceph_or_that_it_is_not_known(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    system = systems.make(tmp_path / "new.squashfs", {PACKAGES: NEW[PACKAGES].encode(), "data": os.urandom(10_000)})
    assert release.ceph_in(build(system).manifest) == 18
    monkeypatch.setenv("PATH", str(tmp_path))
    assert "squashfs-tools" in ceph_change.refusal("2.0", build(system).manifest, {"m1": 16})
    assert "publish it again" in ceph_change.refusal("2.0", None, {"m1": 16})
    only_argosy = build(write(tmp_path / "tree", {"version": ""})).manifest
    assert "ceph" not in json.loads(only_argosy) and not ceph_change.refusal("2.0", only_argosy, {"m1": 16})


_IN_PREVIOUS = """
import pathlib, sys
from fleet.version import VERSION
from runners.slots import artefact, store
slots = store.Slots(pathlib.Path(sys.argv[1]))
record = slots.change_record(lambda record: record.commit("A"))
slots.tidy([])
print(VERSION, artefact.Artefact(pathlib.Path(sys.argv[2])).statement.version, record.active, *record.bad)
"""


def test_the_previous_version_reads_a_release_and_finishes_a_rollback(tmp_path: Path) -> None:
    built = build(write(tmp_path / "new", NEW))
    assert release.ceph_in(built.manifest) == 18
    record = BootRecord(active="B", slots={"B": PRESENT}, rollback=Rollback("0.11.0"), probes=["network"], ceph=18)
    record.begin_rollback(60.0)
    (tmp_path / "slots").mkdir()
    boot.save(tmp_path / "slots", record)
    source = unpack_previous(tmp_path / "source")
    output = subprocess.check_output(
        [python_for(source), "-c", _IN_PREVIOUS, tmp_path, built.path], cwd=source, text=True
    )
    assert output.split() == [version_of(source), "2.0", "A", PRESENT.manifest]
    assert boot.load(tmp_path / "slots").active == "A"
