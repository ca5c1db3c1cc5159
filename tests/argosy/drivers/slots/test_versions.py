"""A release states its Argosy, and a launcher starts only what is made for its Python."""

from __future__ import annotations

import shutil
import subprocess

import pytest

from argosy.drivers import boot
from argosy.drivers.slots import contents
from argosy_core.rules.updates import version_change
from argosy_core.rules.updates.release import ReleaseError
from argosy_core.rules.version import VERSION
from kernel.ports.boot_record import BootRecord, SlotImage

from .test_contents import PACKAGES, build, write

ALONE = {boot.VERSION_FILE: f'VERSION = "{VERSION}"\n'}
PACKAGES_ALONE = {contents.VERSION_MODULE: ALONE[boot.VERSION_FILE]}


def test_a_tree_with_only_argosy_needs_the_python_of_its_package(tmp_path):
    manifest = build(write(tmp_path / "tree", ALONE)).manifest
    running = {"m1": "0.11.0", "m2": VERSION, "m3": "0.11.0"}
    refusal = version_change.refusal(manifest, running, ["m1", "m2"])
    assert "needs Python 3.15" in refusal and "on m1 (0.11.0); first install the package" in refusal
    assert "libraries" in refusal and "from the wheel" in refusal, "such an installation may have that Python"
    assert not version_change.refusal(manifest, running, ["m2"])


@pytest.mark.skipif(not shutil.which("mksquashfs"), reason="apt-get install squashfs-tools")
def test_so_does_a_file_system_with_only_argosy(tmp_path):
    image = tmp_path / "image.squashfs"
    subprocess.run(["mksquashfs", write(tmp_path / "tree", ALONE), image, "-quiet"], check=True)
    assert "needs Python 3.15" in version_change.refusal(build(image).manifest, {"m1": "0.11.0"}, ["m1"])


def test_a_whole_system_brings_its_python_but_keeps_to_the_window(tmp_path):
    manifest = build(write(tmp_path / "tree", {PACKAGES: f"argosy\t{VERSION}\n"})).manifest
    assert not version_change.refusal(manifest, {"m1": "0.11.0"}, ["m1"])
    assert "first upgrade to 0.11.0" in version_change.refusal(manifest, {"m1": "0.11.0", "m2": "0.10.0"}, ["m1"])


@pytest.mark.parametrize(("version", "started"), [("0.11.0", ""), (VERSION, "B")])
def test_a_new_package_replaces_the_slots_that_were_made_for_another_python(tmp_path, monkeypatch, version, started):
    folder = tmp_path / "slots"
    for slot in boot.SLOTS:
        write(folder / slot, {boot.VERSION_FILE: f'VERSION = "{version}"\n'})
    slots = {"A": SlotImage("ok", "1.0", 1, "11" * 32), "B": SlotImage("ok", "2.0", 2, "22" * 32)}
    boot.save(folder, BootRecord(active="B", slots=slots))
    seen = []
    monkeypatch.setattr(boot.signal, "signal", lambda *_: None)
    monkeypatch.setattr(boot.Launcher, "_run_host", lambda _, slot, record: seen.append(slot) or 0)
    assert boot.Launcher(tmp_path, ["start"]).run() == 0
    assert seen == [started] and boot.load(folder).active == started


def _names(built):
    return {entry.path for entry in built.entries if entry.kind == "file"}


def test_a_release_gets_the_files_that_launchers_use_and_its_tree_is_not_changed(tmp_path):
    tree = write(tmp_path / "tree", {**PACKAGES_ALONE, "cli/main.py": "left over"})
    built = build(tree)
    assert _names(built) == {*PACKAGES_ALONE, "cli/__init__.py", "cli/main.py", boot.VERSION_FILE}
    assert b"left over" not in b"".join(data for _, data in built.chunks())
    assert "needs Python 3.15" in version_change.refusal(built.manifest, {"m1": "0.11.0"}, ["m1"])
    assert (tree / "cli/main.py").read_text() == "left over" and not (tree / "fleet").exists()


def test_a_release_of_anything_else_gets_no_files(tmp_path):
    assert _names(build(write(tmp_path / "tree", {"program": "1"}))) == {"program"}


@pytest.mark.skipif(not shutil.which("mksquashfs"), reason="apt-get install squashfs-tools")
def test_a_file_system_that_no_launcher_would_start_is_refused(tmp_path):
    image = tmp_path / "image.squashfs"
    subprocess.run(["mksquashfs", write(tmp_path / "tree", PACKAGES_ALONE), image, "-quiet"], check=True)
    with pytest.raises(ReleaseError, match=r"cli/main.py.*build the release from the directory"):
        build(image)
