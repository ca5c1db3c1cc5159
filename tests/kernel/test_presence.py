"""A file that cannot be examined is not taken for one that is absent."""

import errno
import os

import pytest

from argosy.cli.files.synced import SyncedFolder
from argosy.host.data_directory import check_data
from argosy.host.membership import HostError
from kernel.util import presence


@pytest.fixture
def failing(tmp_path, monkeypatch):
    """A folder on a failing disk."""
    folder, stat = tmp_path / "failing", os.stat
    folder.mkdir()

    def fail(path, **options):
        if str(path).startswith(str(folder)):
            raise OSError(errno.EIO, os.strerror(errno.EIO), str(path))
        return stat(path, **options)

    monkeypatch.setattr(os, "stat", fail)
    return folder


@pytest.mark.parametrize(
    ("ask", "found"), [(presence.exists, {".", "file"}), (presence.is_dir, {"."}), (presence.is_file, {"file"})]
)
def test_only_what_is_absent_or_of_another_kind_gives_no(ask, found, tmp_path, failing):
    (tmp_path / "file").touch()
    (tmp_path / "dangling").symlink_to("absent")
    assert {name for name in (".", "file", "absent", "dangling", "file/below") if ask(tmp_path / name)} == found
    with pytest.raises(OSError, match="Input/output"):
        ask(failing)


def test_a_data_directory_on_a_failing_disk_is_no_new_one(failing):
    with pytest.raises(HostError, match="Input/output"):
        check_data(failing, [])


def test_a_mounted_folder_on_a_failing_disk_is_not_shipped_as_empty(failing):
    with pytest.raises(ValueError, match="Input/output"):
        SyncedFolder(failing)
