"""``app cp`` keeps a container's archive inside its target."""

from __future__ import annotations

import io
import tarfile
from pathlib import Path
from tarfile import DIRTYPE, LNKTYPE, REGTYPE, SYMTYPE

import pytest

from argosy.cli.apps.unpacking import unpack

Entry = tuple[str, bytes, str]


def archive(*entries: Entry) -> bytes:
    data = io.BytesIO()
    with tarfile.open(fileobj=data, mode="w") as tar:
        for name, kind, link in (("top", DIRTYPE, ""), *entries):
            member = tarfile.TarInfo(name)
            member.type, member.linkname, member.mode, member.size = kind, link, 0o4755, 3 * (kind == REGTYPE)
            tar.addfile(member, io.BytesIO(b"new"))
    return data.getvalue()


@pytest.mark.parametrize(
    "entry",
    [
        ("top/up/mine", REGTYPE, ""),
        ("top/up", DIRTYPE, ""),
        ("top/../mine", REGTYPE, ""),
        ("mine", REGTYPE, ""),
        ("top/hard", LNKTYPE, "top/up/mine"),
        ("top/hard", LNKTYPE, "mine"),
    ],
)
def test_nothing_outside_is_reached(tmp_path: Path, entry: Entry) -> None:
    (mine := tmp_path / "mine").write_text("old")
    with pytest.raises((OSError, tarfile.TarError)):
        unpack(io.BytesIO(archive(("top/up", SYMTYPE, ".."), entry)), tmp_path, "copy")
    assert (mine.read_text(), mine.stat().st_nlink, (tmp_path / "copy/up").is_symlink()) == ("old", 1, True)


def test_a_link_is_replaced_and_only_by_a_complete_file(tmp_path: Path) -> None:
    (mine := tmp_path / "mine").write_text("old")
    (file := tmp_path / "a").symlink_to(mine)
    whole = archive(("top/a", REGTYPE, ""), ("top/b", LNKTYPE, "top/a"))
    with pytest.raises(tarfile.TarError):
        unpack(io.BytesIO(whole[:1025]), tmp_path, "")
    assert file.is_symlink() and len([*tmp_path.iterdir()]) == 2
    unpack(io.BytesIO(whole), tmp_path, "")
    assert (mine.read_text(), file.read_text(), file.stat().st_mode & 0o7777) == ("old", "new", 0o755)
    assert file.samefile(tmp_path / "b")
