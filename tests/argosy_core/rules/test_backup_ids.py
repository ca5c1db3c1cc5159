"""Messages about an application's backup use the id that ``app backups`` lists."""

from __future__ import annotations

import pytest

from argosy_core.rules.backups import catalog, parts
from kernel.ports.backups import Snapshot

SERIES = catalog.series_of("shop")


def part(digit: str, volume: str, dump: str = "") -> Snapshot:
    return Snapshot(digit * 64, volume, 1.0, unsafe="", dump=dump, run=digit, series=SERIES, cluster="other")


def repository(*made: Snapshot) -> list[Snapshot]:
    tags = tuple(catalog.manifest_tags(1, list(made), False))
    return [*made, Snapshot("a" * 64, catalog.MANIFEST, 2.0, unsafe="", series=SERIES, tags=tags)]


def test_a_warning_about_a_volume_names_the_whole_backup():
    (backup,) = catalog.backups_of(repository(part("1", "shop.db")), "shop")
    assert parts.warnings(backup, ["shop.db"]) == ["shop.db: backup aaaaaaaa was made by another cluster (other)"]


def test_the_id_of_the_whole_backup_stands_for_the_dump_of_a_volume():
    dump = part("2", "shop.db", "shop-db.service")
    snapshots = repository(part("1", "shop.db"), dump, part("3", "shop.files"))
    assert parts.dump_for(snapshots, "shop.db", "aaaa") == parts.dump_for(snapshots, "shop.db", "2222") == dump
    with pytest.raises(ValueError, match="has no complete dump aaaa"):
        parts.dump_for(snapshots, "shop.files", "aaaa")


def test_among_several_dumps_of_a_volume_the_user_chooses():
    snapshots = repository(part("1", "shop.db", "a.service"), part("2", "shop.db", "b.service"))
    with pytest.raises(ValueError, match=r"11111111 \(a.service\), 22222222 \(b.service\)"):
        parts.dump_for(snapshots, "shop.db", "aaaa")
