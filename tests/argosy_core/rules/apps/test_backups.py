"""Which snapshots make a backup of an application, and which of its data that holds."""

from __future__ import annotations

import io

import msgspec
import pytest
from msgspec.structs import replace

from argosy_core.rules.apps.records import Contents, Part
from argosy_core.rules.backups import catalog, image_tags, storage
from argosy_core.rules.backups.catalog import IMAGE, MANIFEST, ORPHAN_S
from argosy_core.rules.backups.manifest import Image, Inventory, Manifest
from argosy_core.rules.backups.tasks import BackupTask
from argosy_core.rules.images import names
from argosy_core.rules.unitfile import parser
from argosy_core.rules.volumes.usage import Volumes
from kernel.ports.backups import Snapshot


def part(name: str, volume: str = "shop.db", unsafe: str = "") -> Snapshot:
    return Snapshot(name, volume, 0.0, unsafe=unsafe, run=name, series="app-shop")


def manifest(name: str, *parts: Snapshot) -> Snapshot:
    return replace(part(name, MANIFEST), tags=tuple(catalog.manifest_tags(1, parts, False)))


OLD, NEW = part("i1", IMAGE), part("i2", IMAGE)
A, B, C = part("a"), part("b"), part("c", unsafe="no room")
SNAPSHOTS = [OLD, A, manifest("m1", OLD, A), NEW, B, manifest("m2", NEW, B), C, manifest("m3", NEW, C), part("orphan")]


def test_retention_keeps_shared_images_the_last_safe_backup_and_what_others_made() -> None:
    foreign = [replace(part("x"), series=series) for series in ("", "app-shop-admin")]

    def expired(keep: int, now: float) -> set[str]:
        return {one.id for one in catalog.expired([*foreign, *SNAPSHOTS], "shop", keep, now)}

    assert expired(3, 1.0) == set()
    assert expired(1, 1.0) == expired(2, 1.0) == {"i1", "a", "m1"}
    assert expired(3, ORPHAN_S + 1) == {"orphan"}


def test_a_backup_that_is_unsafe_or_lacks_a_part_is_not_taken_unasked() -> None:
    with pytest.raises(ValueError, match="--snapshot m2 restores the last safe one"):
        catalog.choose(SNAPSHOTS, "shop", "latest")
    assert catalog.choose(SNAPSHOTS, "shop", "m3").volumes == {"shop.db": C}
    with pytest.raises(ValueError, match="deleted from the repository"):
        catalog.choose(SNAPSHOTS[1:], "shop", "m1")
    unfinished = replace(manifest("m4", B), is_complete=False)
    assert catalog.choose([*SNAPSHOTS[:3], B, unfinished], "shop", "latest").id == "m1"


def test_a_copied_repository_has_the_same_backups() -> None:
    copied = [replace(one, id=f"copy-{one.id}") for one in SNAPSHOTS]
    assert catalog.choose(copied, "shop", "copy-m2").volumes["shop.db"].id == "copy-b"


def test_all_data_is_either_covered_or_named() -> None:
    mounts = ("rows", "nfs", "/srv/media", "/etc/localtime", "/var/lib/shop/inner", "twice")
    text = "[Container]\nImage=x:1\n" + "".join(f"Volume={source}:/{n}\n" for n, source in enumerate(mounts))
    text += "[Service]\nStateDirectory=shop shop/inner\n[X-Argosy]\nSharedVolumes=nfs\nWithVolumes=marker\n"
    specs = [
        parser.load("a.service", text)[0],
        parser.load("b.service", "[Container]\nImage=x:1\nVolume=twice:/d\n")[0],
    ]
    known = Volumes()
    for spec, machine in zip(specs, ("m1", "m2"), strict=True):
        known.bind(spec, machine, machine)
    found = storage.coverage(specs, known)
    assert found.volumes == {"m1": ["/var/lib/shop", "rows"]}
    assert [text.split()[0] for text in found.omitted] == ["/srv/media", "nfs", "twice:"]


def test_settings_survive_in_the_unit_and_add_no_lines_to_it() -> None:
    task = BackupTask("shop", "s3:https://s3.example.com/b", 7, 0.5)
    assert BackupTask.of_unit(task.unit()) == task
    with pytest.raises(ValueError, match="OnCalendar"):
        task.timer("daily\nUnit=other.service")
    with pytest.raises(ValueError, match="absolute path"):
        BackupTask("shop", "/backups\nUser=x")


def test_a_manifest_that_cannot_be_read_says_why() -> None:
    with pytest.raises(ValueError, match="made by Argosy 9.0.0"):
        Manifest.load(msgspec.msgpack.encode({"format": 2, "argosy": "9.0.0"}))
    with pytest.raises(ValueError, match="damaged"):
        Manifest.load(b"\x85")


def test_no_more_of_a_manifest_is_read_than_its_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("argosy_core.rules.backups.manifest.MANIFEST_BYTES_MAX", 1000)
    inventory, stream = Inventory(1, Contents(), {}, [], [], [], [], []), io.BytesIO(bytes(5000))
    small, large = (Manifest(1, "", inventory, {}, {"key": bytes(size)}) for size in (10, 1000))
    assert Manifest.read(io.BytesIO(small.dump()).read) == small
    for work in (large.dump, lambda: Manifest.read(stream.read)):
        with pytest.raises(ValueError, match="manifest_bytes_max"):
            work()
    assert stream.tell() == 1001


@pytest.mark.parametrize(
    ("used_as", "saved_as", "is_trusted", "restored_as"),
    [
        ("localhost/my_shop/local/box/1", "localhost/site/local/box/1", True, "localhost/my_shop/local/box/1:latest"),
        ("localhost/my_shop/web:2", "localhost/my_shop/web:2", False, "localhost/my_shop/web:2"),
        ("box:1", "box:1", False, "localhost/my_shop/local/box/1:latest"),
        ("box:1", "box:1", True, "box:1"),
    ],
)
def test_images_get_tags_of_their_application(used_as: str, saved_as: str, is_trusted: bool, restored_as: str) -> None:
    digest = "sha256:" + "a" * 64
    contents = Contents({"web.service": Part(f"[Container]\nImage={names.pinned(used_as, digest)}\n", "")})
    saved = Inventory(1, contents, {}, [Image(digest, saved_as, "", [])], [], [], [], [])
    assert [one.tag for one in image_tags.for_restore("my_shop", saved, is_trusted).images] == [restored_as]
