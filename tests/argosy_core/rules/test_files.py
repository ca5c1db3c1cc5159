"""``File=``: the key, the archive of a source, and its layout on a machine."""

from __future__ import annotations

import os
from pathlib import Path

import msgspec
import pytest

from argosy.cli.files.sources import leaving_links, packed, read_source
from argosy_core.rules.files import archive, layout
from argosy_core.rules.files.archive import Entry, Kind
from argosy_core.rules.unitfile import parser
from argosy_core.rules.unitfile.directives.files import ShippedFile
from argosy_core.rules.unitfile.syntax import UnitFileError

PROCESS = "[Service]\nExecStart=/bin/serve\n[X-Argosy]\n"
CONTAINER = "[Container]\nImage=app\nVolume=cache:/app/var/cache\nSecret=key,target=/app/key\n[X-Argosy]\n"
FOLDER = Entry(b"", Kind.FOLDER)


@pytest.mark.parametrize(
    ("value", "file"),
    [
        ("./conf/app.ini", ShippedFile("conf/app.ini", "conf/app.ini")),
        ("../shared/site/", ShippedFile("../shared/site", "site")),
        ("a, b 100%%.txt,mode=0600", ShippedFile("a, b 100%.txt", "a, b 100%.txt", 0o600)),
        (".,target=%p/all", ShippedFile(".", "web/all")),
    ],
)
def test_the_forms_of_the_key(value: str, file: ShippedFile) -> None:
    spec, _ = parser.load("web.service", f"{PROCESS}File=reset\nFile=\nFile={value}\n")
    assert spec.files == (file,) and spec.type == "exec"


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        (f"{PROCESS}File=a,target=../b", "without .."),
        (f"{PROCESS}File=.", "such as target=site"),
        (f"{PROCESS}File=a,target=/etc/a", "use a relative path"),
        (f"{PROCESS}File=a,mode=4755", "a mode like 0400"),
        (f"{PROCESS}File=a,owner=me", "is not one of target="),
        (f"{PROCESS}File=a,uid=5", "are for containers"),
        (f"{PROCESS}File=%i.conf", "cannot use specifiers"),
        (f"{PROCESS}File=a\nFile=b,target=a/b", "overlap"),
        (f"{PROCESS}File=a,mode=0600\n[Service]\nDynamicUser=yes", "must let others read"),
        (f"{PROCESS}FileVersion=a ../{'0' * 63}", "remove the line"),
        (PROCESS + "".join(f"File={n}\n" for n in range(101)), "unit_files_max"),
        (f"{CONTAINER}File=a,target=/app/key", "/app/key is mounted twice"),
    ],
)
def test_what_cannot_work_is_refused(text: str, problem: str) -> None:
    with pytest.raises(UnitFileError) as raised:
        parser.check("web.service", text)
    assert problem in str(raised.value)


@pytest.mark.parametrize(
    "entries",
    [
        [],
        [Entry(b"", Kind.LINK, b"/")],
        [FOLDER, Entry(b"../a", Kind.FILE)],
        [FOLDER, Entry(b"/a", Kind.FILE)],
        [FOLDER, Entry(b"a", Kind.LINK, b"/etc"), Entry(b"a/b", Kind.FILE)],
        [FOLDER, Entry(b"a", Kind.LINK, b"/etc"), Entry(b"a", Kind.FOLDER)],
        [Entry(b"", Kind.FILE), Entry(b"a", Kind.FILE)],
        [[b"", 9, b""]],
    ],
)
def test_no_archive_leads_out_of_its_folder(entries: list[Entry]) -> None:
    with pytest.raises(ValueError, match=r"archive|inside a folder"):
        archive.unpack(msgspec.msgpack.encode(entries))


@pytest.mark.parametrize("size", [1, archive.PIECE_BYTES, archive.PIECE_BYTES + 1])
def test_the_last_piece_is_short_and_damage_is_noticed(size: int) -> None:
    pieces = archive.split(bytes(size))
    digest = archive.digest_of(size, [archive.hash_of(piece) for piece in pieces])
    assert len(pieces[-1]) < archive.PIECE_BYTES and archive.join(pieces, digest) == bytes(size)
    with pytest.raises(ValueError, match="does not match"):
        archive.join([b"x" + pieces[0][1:], *pieces[1:]], digest)


def test_times_and_permissions_are_not_part_of_a_version(tmp_path: Path) -> None:
    (tmp_path / "a").write_text("a")
    before = packed(read_source(tmp_path))
    os.utime(tmp_path / "a", (0, 0))
    (tmp_path / "a").chmod(0o600)
    assert packed(read_source(tmp_path)) == before
    (tmp_path / "a").chmod(0o700)
    assert packed(read_source(tmp_path)) != before


def test_only_the_source_itself_is_followed(tmp_path: Path) -> None:
    (tmp_path / "real/sub").mkdir(parents=True)
    (tmp_path / "private").write_text("not shipped")
    (tmp_path / "real/out").symlink_to("../private")
    (tmp_path / "real/sub/up").symlink_to("..")
    (tmp_path / "source").symlink_to("real")
    entries = read_source(tmp_path / "source")
    assert leaving_links(entries) == ["out"] and b"not shipped" not in packed(entries)


def test_sources_that_cannot_be_shipped(tmp_path: Path) -> None:
    os.mkfifo(tmp_path / "pipe")
    (tmp_path / "loop").symlink_to("loop")
    with (tmp_path / "huge").open("wb") as file:
        file.truncate(1 << 40)
    for name, problem in (("pipe", "socket, pipe or device"), ("loop", "link"), ("huge", "archive_bytes_max")):
        with pytest.raises(ValueError, match=problem):
            read_source(tmp_path / name)


def test_a_shipped_folder_gets_the_mount_points_inside_it() -> None:
    """But none behind a link: it would be created outside."""
    data = archive.pack([FOLDER, Entry(b"away", Kind.LINK, b"/etc")])
    version = f"shop/{archive.digest_of(len(data), [archive.hash_of(data)])}"
    lines = f"File=app,target=/app\nFileVersion=app {version}\n[Container]\nTmpfs=/app/away/x\n"
    delivery = layout.delivery_of(parser.load("web.service", CONTAINER + lines)[0])
    assert {node.entry.path: node.entry.kind for node in layout.nodes(delivery, {version: [data]})} == {
        b"0": Kind.FOLDER,
        b"0/away": Kind.LINK,
        b"0/var": Kind.FOLDER,
        b"0/var/cache": Kind.FOLDER,
        b"0/key": Kind.FILE,
    }
