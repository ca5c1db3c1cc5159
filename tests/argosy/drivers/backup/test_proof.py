"""A backup counts once its success is recorded.  These tests run with both versions of restic before each merge."""

from __future__ import annotations

import os
import shutil
import subprocess

import pytest

from argosy.drivers.backup import repository
from argosy_core.rules.backups import volume_backups as backups
from argosy_core.rules.backups.notes import NOTE
from argosy_core.rules.volumes.writers import Writer
from kernel.ports.protocols import VolumeError

from .machine import each_restic, machine, saved
from .writers import needs_root

__all__ = ["each_restic", "machine"]
pytestmark = [needs_root, pytest.mark.skipif(shutil.which("restic") is None, reason="apt-get install restic")]

#: It cannot read the file ``b``, and then reaches the repository only to read.
FAILING_RESTIC = """#!/bin/sh
case " $* " in
*" backup "*--stdin*|*" tag "*) echo "Fatal: connection reset by peer" >&2; exit 1 ;;
*" backup "*) {restic} "$@" --exclude b; echo "error: read b: input/output error" >&2; exit 3 ;;
esac
exec {restic} "$@"
"""


def dump_with(machine, script):
    def dump(writer):
        done = subprocess.run(writer.dump, cwd=machine.lib / "a", stdout=subprocess.PIPE, check=False)
        yield done.stdout
        if done.returncode:
            raise VolumeError("the dump command has failed")

    machine.writers = lambda volumes, _: {one: [Writer("db.service", ("/bin/sh", "-c", script))] for one in volumes}
    machine.dump = dump


def test_a_backup_whose_failure_could_not_be_recorded_does_not_count(machine, each_restic, monkeypatch):
    for name in "ab":
        (machine.lib / "a" / name).write_text(name)
    assert machine.back_up() == 0
    failing = machine.folder / "restic"
    failing.write_text(FAILING_RESTIC.format(restic=shutil.which("restic")))
    failing.chmod(0o755)
    monkeypatch.setenv("PATH", str(machine.folder), prepend=os.pathsep)
    assert machine.back_up() == 1
    good, bad = saved()
    assert good.is_safe and bad.is_unproved and not bad.is_complete
    with pytest.raises(ValueError, match=f"may lack files.*--snapshot {good.id[:8]} the last complete one"):
        backups.choose_files([good, bad], good.volume, "latest")
    assert backups.choose_files([good, bad], good.volume, bad.id) == bad
    assert "may lack files" in backups.warning(bad)
    assert not backups.expired([good, bad], 1)


def test_one_note_proves_all_volumes_and_expires_with_them(machine):
    for name in "ab":
        (machine.lib / name / "file").write_text(name)
    for _ in range(2):
        assert machine.back_up("ab", keep=1) == 0
    assert sorted((one.volume, one.is_safe) for one in saved()) == [("/var/lib/a", True), ("/var/lib/b", True)]
    assert [one.volume for one in repository.snapshots()].count(NOTE) == 1


def test_a_backup_fails_if_its_success_cannot_be_recorded(machine, monkeypatch, caplog):
    def refuse(_):
        raise VolumeError("restic: connection reset by peer")

    (machine.lib / "a/file").write_text("rows")
    monkeypatch.setattr(repository, "save_note", refuse)
    assert machine.back_up() == 1
    assert saved()[0].is_unproved and "its success could not be recorded" in caplog.text


@pytest.mark.parametrize(
    "script", ["cat tables | gzip", "echo head | cat - tables | gzip", "sh -c 'cat tables; :' | gzip"]
)
def test_a_failed_or_empty_dump_in_a_pipe_displaces_no_good_one(machine, script):
    dump_with(machine, script)
    for name in ("tables", "other"):
        (machine.lib / "a" / name).write_text("rows")
    assert machine.back_up(keep=1) == 0
    (good,) = saved()
    (machine.lib / "a/tables").unlink()
    assert machine.back_up(keep=1) == 1
    dump, files = saved()
    assert dump == good and dump.is_safe and files.is_safe and not files.dump


def test_the_files_are_saved_too_if_a_failure_in_the_pipe_would_not_show(machine):
    dump_with(machine, "sh -c 'cat tables | gzip'")
    (machine.lib / "a/tables").write_text("rows")
    assert machine.back_up() == 0
    dump, files = saved()
    assert dump.dump and dump.is_complete and not dump.is_safe and "pipe" in dump.unsafe
    assert backups.choose_files([dump, files], files.volume, "latest") == files
