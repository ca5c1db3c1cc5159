"""The rules by which a writable folder or file gets its owner."""

from __future__ import annotations

import io
import subprocess
import tarfile
from pathlib import Path

import pytest

from argosy.cli.files.tar_owners import handed_over
from argosy_core.rules.apps.data.owners import SHIPPED, Handover, User, access_of_file, heir_of
from argosy_core.rules.container.accounts import account_of
from argosy_core.rules.images.port import Account
from argosy_core.rules.unitfile.container.private_keys import Access

CHECKOUT = 501
NODE = User("web", 1000, [1000])
WWW = User("php", 33, [33])
AUTHOR = User("tool", CHECKOUT, [20])
ROOT = User("admin", 0, [0], overrides=True)
WEAK_ROOT = User("confined", 0, [0])


@pytest.mark.parametrize(
    ("entry", "others", "owner"),
    [
        (Access(CHECKOUT, 20, 0o755), [AUTHOR._replace(writes=False)], 1000),
        (Access(CHECKOUT, 20, 0o750), [AUTHOR._replace(writes=False)], 1000),
        (Access(CHECKOUT, 20, 0o700), [AUTHOR._replace(writes=False)], CHECKOUT),
        (Access(CHECKOUT, 20, 0o700), [ROOT], 1000),
        (Access(CHECKOUT, 20, 0o777), [], CHECKOUT),
        (Access(CHECKOUT, 1000, 0o775), [], CHECKOUT),
        (Access(CHECKOUT, 20, 0o444), [], CHECKOUT),
        (Access(70, 70, 0o755), [], 70),
        (Access(0, 0, 0o755), [], 0),
    ],
)
def test_an_imported_entry_changes_hands_only_if_that_helps_and_harms_nobody(
    entry: Access, others: list[User], owner: int
) -> None:
    assert Handover(CHECKOUT, NODE, [NODE, *others]).applied(entry) == entry._replace(uid=owner)


@pytest.mark.parametrize(
    ("owner", "users", "heir"),
    [
        (CHECKOUT, [ROOT, NODE, WWW._replace(writes=False)], NODE),
        (CHECKOUT, [NODE, AUTHOR], AUTHOR),
        (CHECKOUT, [NODE, WWW], None),
        (CHECKOUT, [NODE, WEAK_ROOT], None),
        (CHECKOUT, [ROOT], None),
        (70, [NODE], None),
    ],
)
def test_an_empty_folder_goes_to_the_writer_that_is_clearly_meant(
    owner: int, users: list[User], heir: User | None
) -> None:
    assert heir_of(Access(owner, 20, 0o755), CHECKOUT, users) == heir


@pytest.mark.parametrize(
    ("original", "users", "copy"),
    [
        (Access(CHECKOUT, 20, 0o600), [NODE, ROOT], Access(1000, 1000, 0o644)),
        (Access(CHECKOUT, 20, 0o666), [NODE, WWW], Access(CHECKOUT, 20, 0o666)),
        (Access(CHECKOUT, 20, 0o644), [NODE, AUTHOR], Access(CHECKOUT, 20, 0o644)),
        (Access(33, 33, 0o644), [WWW], Access(33, 33, 0o644)),
        (Access(33, 33, 0o644), [NODE], SHIPPED),
        (Access(CHECKOUT, 20, 0o644), [NODE, WWW], SHIPPED),
        (Access(CHECKOUT, 20, 0o644), [AUTHOR, WEAK_ROOT], SHIPPED),
        (Access(CHECKOUT, 20, 0o444), [NODE], SHIPPED),
        (Access(CHECKOUT, 20, 0o666), [ROOT], SHIPPED),
    ],
)
def test_the_writers_of_a_file_share_one_copy(original: Access, users: list[User], copy: Access) -> None:
    assert access_of_file(original, CHECKOUT, users) == copy


@pytest.mark.parametrize(
    ("user", "account"),
    [
        ("node", Account(1000, 1001, (50,))),
        ("1000", Account(1000, 1001, (50,))),
        ("node:staff", Account(1000, 50)),
        ("7", Account(7, 0)),
        ("absent", None),
    ],
)
def test_a_user_has_the_groups_that_the_engine_gives_it(user: str, account: Account | None) -> None:
    files = {"/etc/passwd": "node:x:1000:1001::/:/bin/sh\n", "/etc/group": "staff:x:50:www,node\nother:x:51:\n"}
    assert account_of(user, files.__getitem__) == account


@pytest.mark.parametrize("form", ["gnu", "pax"])
def test_an_import_changes_nothing_but_owners(tmp_path: Path, form: str) -> None:
    (tmp_path / ("long" * 40)).mkdir()
    (tmp_path / ("long" * 40) / "é\udcff").write_bytes(bytes(range(256)) * 999)
    (tmp_path / "empty").touch()
    (tmp_path / "hard").hardlink_to(tmp_path / "empty")
    (tmp_path / "link").symlink_to("far" * 50)
    command = ["tar", "--create", f"--format={form}", "--numeric-owner", "--owner=3000000", "--file=-", "."]
    original = subprocess.check_output(command, cwd=tmp_path)
    handover = Handover(3_000_000, User("web", 4000, [4000]), [])
    pieces = list(handed_over(io.BytesIO(original), handover, 10_000))
    assert max(map(len, pieces)) == 10_000

    def entries(data: bytes) -> tuple[list[object], set[int]]:
        with tarfile.open(fileobj=io.BytesIO(data)) as archive:
            found = [
                (one.name, one.type, one.mode, one.gid, one.mtime, one.linkname, content and content.read())
                for one in archive.getmembers()
                for content in [archive.extractfile(one) if one.isfile() else None]
            ]
            return found, {one.uid for one in archive.getmembers() if not one.issym()}

    assert entries(b"".join(pieces)) == (entries(original)[0], {4000})
    with pytest.raises(ValueError, match="cannot be read"):
        list(handed_over(io.BytesIO(original[:100_000]), handover, 10_000))
