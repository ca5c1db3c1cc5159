"""What a boot does to the folders on the data partition."""

from __future__ import annotations

import errno
import os
import shutil
from pathlib import Path

import pytest

from argosy.drivers.os_image import persistence


class Machine:
    """A root whose system is replaced at each boot, while its store stays."""

    def __init__(self, root: Path) -> None:
        self.root = root
        self.store = root / persistence.STORE
        write(root, {"etc/passwd": "root:x:0:0::/root:/bin/sh\n", persistence.SHIPPED: ""})

    def boot(self, files: dict[str, str], mode: int = 0o644) -> None:
        for folder in persistence.FOLDERS:
            shutil.rmtree(self.root / folder, ignore_errors=True)
            (self.root / folder).mkdir(mode=0o700 if folder == "root" else 0o755)
        (self.root / "opt/argosy").symlink_to("../usr/lib/argosy")
        write(self.root, files, mode)
        persistence.record(self.root)
        persistence.prepare(self.root)

    def files(self) -> dict[str, str]:
        paths = (path for folder in persistence.FOLDERS for path in (self.store / folder).rglob("*"))
        return {str(path.relative_to(self.store)): path.read_text() for path in paths if path.is_file()}


def write(folder: Path, files: dict[str, str], mode: int = 0o644) -> None:
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
        (folder / name).chmod(mode)


@pytest.fixture
def machine(tmp_path: Path) -> Machine:
    return Machine(tmp_path.resolve())


def test_the_images_files_follow_updates_and_rollbacks_beside_the_data(machine: Machine) -> None:
    old = {"opt/app/run": "1", "opt/gone/deep/file": "1", "srv/site/index": "1", "opt/kind": "a file"}
    new = {"opt/app/run": "2", "opt/kind/now": "a folder"}
    data = {"srv/site/upload": "mine", "mnt/backups/config": "mine"}
    machine.boot(old)
    write(machine.store, data)
    (machine.store / "opt/app/run").chmod(0o700)
    machine.boot(new)
    assert machine.files() == new | data
    assert not (machine.store / "opt/gone").exists()
    machine.boot(old)
    assert machine.files() == old | data


def test_modes_follow_the_image(machine: Machine) -> None:
    machine.boot({"opt/run": "1"})
    machine.boot({"opt/run": "1"}, mode=0o755)
    assert (machine.store / "opt/run").stat().st_mode & 0o777 == 0o755
    assert (machine.store / "root").stat().st_mode & 0o777 == 0o700


def test_an_edited_file_is_never_lost(machine: Machine) -> None:
    machine.boot({"srv/db": "seed"})
    write(machine.store, {"srv/db": "rows"})
    machine.boot({"srv/db": "seed"})
    assert machine.files() == {"srv/db": "rows"}
    machine.boot({"srv/db": "new seed"})
    write(machine.store, {"srv/db": "more rows"})
    machine.boot({})
    assert machine.files() == {"srv/db": "more rows", "srv/db.~1~": "rows"}
    machine.boot({"srv/db": "seed"})
    assert machine.files() == {"srv/db": "seed", "srv/db.~1~": "rows", "srv/db.~2~": "more rows"}


def test_argosys_code_comes_from_the_slot_again(machine: Machine) -> None:
    machine.boot({})
    (machine.store / "opt/argosy").unlink()
    write(machine.store, {"opt/argosy/bin/argosy": "another"})
    machine.boot({})
    assert os.readlink(machine.store / "opt/argosy") == "../usr/lib/argosy"


def test_a_link_in_place_of_a_folder_is_not_followed(machine: Machine) -> None:
    machine.boot({"srv/site/old": "1"})
    elsewhere = (machine.store / "srv/site").rename(machine.root / "elsewhere")
    (machine.store / "srv/site").symlink_to(elsewhere)
    machine.boot({"srv/site/new": "2"})
    assert os.listdir(elsewhere) == ["old"]


def test_the_old_slot_repairs_an_update_that_stopped_halfway(machine: Machine, monkeypatch: pytest.MonkeyPatch) -> None:
    def fill_the_disk(source: Path, target: Path) -> None:
        target.write_bytes(source.read_bytes())
        if source.name == "b":
            raise OSError(errno.ENOSPC, "the disk is full")

    old = {"opt/a": "1", "opt/b": "1"}
    machine.boot(old)
    with monkeypatch.context() as patch, pytest.raises(OSError, match="full"):
        patch.setattr(shutil, "copyfile", fill_the_disk)
        machine.boot({"opt/a": "2", "opt/b": "2"})
    machine.boot(old)
    assert machine.files().items() >= old.items()


def test_only_the_images_ssh_keys_outlast_a_boot(machine: Machine) -> None:
    shipped = {"root/.ssh/authorized_keys": "of the image"}
    kept = {"root/.ssh/id_ed25519": "for sftp", "srv/forge/.ssh/authorized_keys": "of a container"}
    machine.boot(shipped)
    for name, home in (("debian", "/home/debian"), ("deploy", "/srv/deploy")):
        write(machine.store, {f"accounts/{name}": f"{name}:x:1000:1000::{home}:/bin/sh\n"})
    revoked = ("root/.ssh/authorized_keys", "home/debian/.ssh/authorized_keys", "mnt/moved/.ssh/authorized_keys2")
    write(machine.store, kept | dict.fromkeys(revoked, "revoked"))
    (machine.store / "srv/deploy").symlink_to("/mnt/moved")
    machine.boot(shipped)
    assert machine.files() == shipped | kept


def test_links_do_not_lead_the_removal_of_keys_out_of_the_folders(machine: Machine) -> None:
    machine.boot({})
    write(machine.root, {"volume/authorized_keys": "of a container"})
    (machine.store / "root/.ssh").symlink_to("/srv/second-link")
    (machine.store / "srv/second-link").symlink_to(machine.root / "volume")
    machine.boot({})
    assert (machine.root / "volume/authorized_keys").exists()


@pytest.mark.skipif(os.geteuid() != 0, reason="changing owners needs root")
@pytest.mark.parametrize("is_own", [True, False])
def test_a_users_link_removes_only_that_users_keys(machine: Machine, is_own: bool) -> None:
    machine.boot({"home/debian/.profile": ""})
    account = "debian:x:1000:1000::/home/debian:/bin/sh\n"
    write(machine.store, {"accounts/debian": account, "srv/keys/authorized_keys": "a key"})
    (machine.store / "home/debian/.ssh").symlink_to("/srv/keys")
    os.lchown(machine.store / "home/debian/.ssh", 1000, 1000)
    os.chown(machine.store / "srv/keys", 1000 if is_own else 2000, 0)
    machine.boot({})
    assert (machine.store / "srv/keys/authorized_keys").exists() != is_own


def test_a_folder_with_data_stays_private_when_an_image_adds_a_file(machine: Machine) -> None:
    machine.boot({})
    write(machine.store, {"srv/db/rows": "mine"})
    (machine.store / "srv/db").chmod(0o700)
    for settings in ("1", "2"):
        machine.boot({"srv/db/settings": settings})
        assert machine.files() == {"srv/db/rows": "mine", "srv/db/settings": settings}
        assert (machine.store / "srv/db").stat().st_mode & 0o777 == 0o700


def test_a_link_to_data_stays_when_an_image_brings_a_folder_of_its_name(machine: Machine) -> None:
    machine.boot({})
    (machine.store / "srv/db").symlink_to("/mnt/disk/db")
    machine.boot({"srv/db/settings": "1"})
    assert os.readlink(machine.store / "srv/db") == "/mnt/disk/db"
