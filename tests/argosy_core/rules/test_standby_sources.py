"""From which backup a standby would bring each volume back."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from argosy_core.rules.backups import catalog
from argosy_core.rules.backups.volume_backups import BEFORE_RESTORE, PAUSES_OFF
from argosy_core.rules.cluster.lineage import Lineage, Recovery
from argosy_core.rules.standby.readiness import readiness_of
from argosy_core.rules.standby.records import Lack, Source
from argosy_core.rules.standby.sources import Group, Holding, Rewind, is_outdated, sources_of, with_room
from kernel.ports.backups import DAMAGED, Snapshot
from kernel.ports.warm_copies import WarmCopy

SHOP = Group("shop", "shop", (Holding("shop.db", "m1"), Holding("shop.files", "m1")), "/apps")
PLAIN = Group("data", "", (Holding("data", "m1", "/own"),))


def snapshot(volume: str, time: float, **fields) -> Snapshot:
    usual = {"unsafe": "", "run": f"run{time}", "cluster": "here", "is_own": True}
    return Snapshot(f"{time}-{volume}", volume, time, **usual | fields)


def backup(time: float, volumes: tuple[str, ...] = ("shop.db", "shop.files"), unsafe: str = "", **fields):
    """Return the snapshots of a backup of the shop. Only the first volume is ``unsafe``."""
    parts = [snapshot(volume, time, series="app-shop", **fields) for volume in volumes]
    parts[0] = replace(parts[0], unsafe=unsafe)
    tags = tuple(catalog.manifest_tags(1, parts, False))
    return [*parts, snapshot(catalog.MANIFEST, time + 1, series="app-shop", tags=tags, **fields)]


def times(sources: list[Source]) -> list[object]:
    return [source.lack or source.newest.data_time for source in sources]


def copy_of(volume: str, time: float, size: int = 0) -> WarmCopy:
    return WarmCopy(volume, f"{time}-{volume}", "", time, size)


@pytest.mark.parametrize(
    ("later", "time", "warning"),
    [
        (backup(20), 20, ""),
        (backup(20)[:2], 10, ""),  # It has no manifest yet.
        (backup(20)[1:], 10, ""),  # A part was deleted.
        (backup(20, cluster="other", is_own=False), 10, ""),
        (backup(20, unsafe=DAMAGED), 10, "is unsafe (its data is damaged"),
        (backup(20, unsafe="the pause reached its limit"), 10, "is unsafe (the pause"),
        (backup(20, unsafe=PAUSES_OFF), 20, "is unsafe (pauses are turned off"),
    ],
)
def test_all_volumes_come_from_the_newest_usable_backup(later: list[Snapshot], time: float, warning: str) -> None:
    sources = sources_of(SHOP, {"/apps": backup(10) + later}, {})
    assert times(sources) == [time, time]
    assert {source.newest.backup for source in sources} == {f"{time + 1}-{catalog.MANIFEST}"}
    assert warning in sources[0].warning and bool(warning) == bool(sources[0].warning)


@pytest.mark.parametrize(
    ("rewinds", "time"),
    [
        ([Rewind(35, "10-")], 10),
        ([Rewind(25, "10-")], 30),  # A backup has followed it.
        ([Rewind(35, "", 25)], 20),
        ([Rewind(40, "", 35), Rewind(35, "10-")], 30),  # The restore was undone.
        ([Rewind(40, "", 37), Rewind(35, "10-")], 10),
        ([Rewind(35, "of another repository")], 30),
        ([Rewind(35, "", 5)], 30),  # Any data is better than none.
    ],
)
def test_a_backup_of_discarded_data_comes_last(rewinds: list[Rewind], time: float) -> None:
    listings = {"/apps": backup(10) + backup(20) + backup(30)}
    group = SHOP._replace(holdings=(Holding("shop.db", "m1", rewinds=tuple(rewinds)), SHOP.holdings[1]))
    sources = sources_of(group, listings, {"shop.db": copy_of("shop.db", 30)})
    assert times(sources) == [time, 30]
    assert is_outdated(sources[0], 50) == (time != 30)


def test_a_volume_that_was_restored_from_its_own_backup_returns_to_that() -> None:
    group = SHOP._replace(holdings=(Holding("shop.db", "m1", "/own", rewinds=(Rewind(35, "20-"),)), SHOP.holdings[1]))
    listings = {"/apps": backup(10) + backup(30), "/own": [snapshot("shop.db", 20), snapshot("shop.db", 25)]}
    assert times(sources_of(group, listings, {})) == [20, 30]
    assert times(sources_of(group, listings | {"/apps": backup(30) + backup(40)}, {})) == [40, 40]


def test_what_a_replaced_cluster_saved_after_the_recovery_does_not_count() -> None:
    lineage = Lineage((Recovery("old", "here", "m2", 15.0, 12.0),))
    listing = lineage.applied([one for time in (10, 20) for one in backup(time, cluster="old", is_own=False)])
    assert times(sources_of(SHOP, {"/apps": listing}, {})) == [10, 10]


def test_a_volumes_own_backups_count_only_if_that_mixes_no_instants() -> None:
    group = SHOP._replace(holdings=(Holding("shop.db", "m1", "/own"), Holding("shop.files", "m1")))
    own = [snapshot("shop.db", 30)]
    sources = sources_of(group, {"/apps": backup(10), "/own": own}, {})
    assert times(sources) == [10, 10] and "argosy volume restore shop.db --snapshot 30-shop." in sources[0].warning
    for volume, expected in (("shop.db", [30, Lack.NO_BACKUP]), ("shop.files", [30, 10])):
        sources = sources_of(group, {"/apps": backup(10, (volume,)), "/own": own}, {})
        assert times(sources) == expected and sources[0].repository == "/own"
    sources = sources_of(group, {"/apps": backup(10), "/own": "no answer"}, {})
    assert times(sources) == [10, 10] and "cannot read /own" in sources[0].warning


@pytest.mark.parametrize(
    ("later", "expected"),
    [
        ([snapshot("data", 20, dump="db")], Lack.ONLY_DUMP),
        ([snapshot("data", 20), snapshot("data", 21, dump="db", run="run20")], 20),
        ([snapshot("data", 20, series=BEFORE_RESTORE)], 10),
        ([snapshot("data", 20, is_complete=False)], 10),
        ([snapshot("other", 20)], 10),
    ],
)
def test_a_volume_outside_applications(later: list[Snapshot], expected: object) -> None:
    assert times(sources_of(PLAIN, {"/own": [snapshot("data", 10), *later]}, {})) == [expected]


@pytest.mark.parametrize(
    ("listing", "lack"),
    [
        ("no answer", Lack.UNREADABLE),
        ([], Lack.UNREADABLE),
        (backup(20, cluster="other", is_own=False), Lack.UNREADABLE),
        (backup(10, unsafe=DAMAGED), Lack.UNREADABLE),
        (backup(20, ("shop.files",)), Lack.NO_BACKUP),
    ],
)
def test_only_later_backups_without_it_show_that_a_copy_is_obsolete(listing, lack: Lack) -> None:
    assert sources_of(SHOP, {"/apps": listing}, {"shop.db": copy_of("shop.db", 10)})[0].lack is lack


def test_a_copy_is_not_set_back_unless_it_is_from_the_future() -> None:
    source = sources_of(SHOP, {"/apps": backup(10)}, {"shop.db": copy_of("shop.db", 20)})[0]
    assert not is_outdated(source, now=30) and is_outdated(source, now=15)


def test_a_password_in_the_address_is_not_shown() -> None:
    address = "rest:https://sam:made-up@backups.test/"
    (source,) = sources_of(Group("data", "", (Holding("data", "m1", address),)), {address: "no answer"}, {})
    assert "backups.test" in source.reason and "made-up" not in source.reason


def test_lost_volumes_share_the_room_and_replace_their_copies() -> None:
    def source(volume: str, size: int, copied: int = 0, machine: str = "m1") -> Source:
        copy = copy_of(volume, 5, copied) if copied else None
        return Source(volume, machine, volume[0], newest=copy_of(volume, 10, size), copy=copy)

    sources = [source("a1", 60), source("a2", 10), source("b", 500, 460), source("c", 900, machine="m2")]
    assert [one.lack for one in with_room(sources, {"m1"}, 110)] == [None] * 4
    assert [one.lack for one in with_room(sources, {"m1"}, 109)] == [Lack.NO_ROOM, Lack.NO_ROOM, None, None]


def test_a_volume_without_backups_is_named_but_is_no_failure_and_a_cache_is_not_named() -> None:
    sources = sources_of(SHOP, {"/apps": backup(10, ("shop.db",))}, {"shop.db": copy_of("shop.db", 10)})
    row = readiness_of(sources, "", 99.0)
    assert (row.data_time, row.behind_since) == (10, 0) and row.reason.startswith("shop.files: ")
    assert not readiness_of([sources[0], replace(sources[1], may_start_empty=True)], "", 99.0).reason
