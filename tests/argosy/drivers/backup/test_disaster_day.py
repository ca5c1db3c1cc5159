"""Passwords with invisible bytes and a full cache, with both versions of restic before each merge."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
from contextlib import suppress

import pytest

from argosy.drivers.backup import repository
from argosy.drivers.restic import cache
from argosy.drivers.volumes import restic
from argosy_core.rules.backups import passwords
from argosy_core.rules.backups import volume_backups as backups
from argosy_core.rules.troubles.production import invisible_password
from kernel.ports.backups import Repository
from kernel.ports.protocols import VolumeError

from .machine import MIB, each_restic, machine, saved
from .writers import needs_root

__all__ = ["each_restic", "machine"]
pytestmark = [needs_root, pytest.mark.skipif(shutil.which("restic") is None, reason="apt-get install restic")]


def restic_opens(address, file):
    command = ["restic", "--no-cache", "-r", address, "-p", file, "cat", "config"]
    return not subprocess.run(command, env={"PATH": os.environ["PATH"]}, capture_output=True, check=False).returncode


def test_a_password_file_is_read_as_restic_reads_it(machine, each_restic):
    restic.snapshots(machine.repository, create=True)
    for content in (b"p\r\n", b"\xef\xbb\xbfp\r\n", b"\xef\xbb\xbfp", b"p \n", "p\r\n".encode("utf-16")):
        (machine.folder / "file").write_bytes(content)
        assert passwords.cleaned(content) == b"p"
        assert restic_opens(machine.repository.address, machine.folder / "file")


def test_a_repository_with_invisible_bytes_opens_with_the_visible_password(machine, each_restic, monkeypatch):
    address = machine.repository.address
    written = "\N{ZERO WIDTH NO-BREAK SPACE}p\r"
    restic.snapshots(backups.opened(address, {backups.PASSWORD: f"{written}\n".encode()}), create=True)
    (machine.lib / "a/file").write_text("rows")
    assert machine.back_up() == 0
    (backup,) = saved()
    monkeypatch.setattr("argosy.drivers.restic.spellings._found", {})  # as on another machine
    assert (machine.restored(backup) / "file").read_text() == "rows"
    for variables in ({"RESTIC_PASSWORD": "p", passwords.EXACT: "1"}, {"RESTIC_PASSWORD": "other"}):
        with pytest.raises(VolumeError, match="wrong password"):
            restic.snapshots(Repository(address, variables), create=False)

    file = machine.folder / "PASSWORD_FILE"
    file.write_text("p\n")
    assert not restic_opens(address, file)
    remedy = re.search(r"RESTIC_PASSWORD=.*PASSWORD_FILE", invisible_password(written).remedy)[0]
    subprocess.run(["sh", "-c", remedy.replace("REPOSITORY", address)], cwd=machine.folder, check=True)
    assert restic_opens(address, file)


@pytest.mark.parametrize("is_foreseen", [True, False])
def test_a_full_cache_fails_no_backup(machine, each_restic, monkeypatch, is_foreseen):
    if not is_foreseen:
        monkeypatch.setattr(cache, "_RESERVE_BYTES", 0)
    folder = machine.folder / "c"
    folder.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=1m", "none", folder], check=True)
    try:
        (machine.lib / "a/file").write_text("old")
        assert machine.back_up(keep=1) == 0
        with suppress(OSError):
            (folder / "ballast").write_bytes(bytes(2 * MIB))
        (machine.lib / "a/file").write_text("new")
        assert machine.back_up(keep=1) == 0
        (backup,) = saved()
        assert (machine.restored(backup) / "file").read_text() == "new"
    finally:
        subprocess.run(["umount", folder], check=True)


def test_an_sftp_server_that_only_says_failure_may_be_full():
    assert repository.FULL.search('restic: Fatal: unable to save snapshot: Write: sftp: "Failure" (SSH_FX_FAILURE)')
    assert not repository.FULL.search('restic: Fatal: sftp: "Permission denied" (SSH_FX_PERMISSION_DENIED)')
