"""Which backups a recovered cluster restores, deletes, and is rebuilt from."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from argosy_core.rules.backups import catalog, expiry
from argosy_core.rules.backups import volume_backups as backups
from argosy_core.rules.cluster.lineage import REPLACES_TAG, Lineage, Recovery
from argosy_core.rules.rebuild import catalog as rebuild
from kernel.ports.backups import Snapshot

LINEAGE = Lineage((Recovery("old", "new", "m1", time=100, last_contact=50),))


def backup(cluster: str, time: int, volume: str = catalog.MANIFEST) -> Snapshot:
    tags = ("argosy-policy=keep:1", f"{rebuild.KEY_TAG}key", *([f"{REPLACES_TAG}old"] if cluster == "new" else []))
    series = catalog.series_of("shop") if volume == catalog.MANIFEST else ""
    is_own = cluster == "new"
    return Snapshot(
        f"{cluster}-{time}", volume, time, unsafe="", series=series, tags=tags, cluster=cluster, is_own=is_own
    )


@pytest.mark.parametrize("lineage", [LINEAGE, LINEAGE.confirmed()])
def test_the_latest_backup_is_neither_another_clusters_nor_that_of_returned_machines(lineage: Lineage) -> None:
    made = [("old", 10), ("old", 60), ("staging", 70), ("old", 110)]
    listed = lineage.applied([backup(*one) for one in made])
    assert catalog.choose(listed, "shop", "latest").id == "old-60"
    assert rebuild.choose_for_application(listed, "shop", "new").id == "old-60"
    chosen = backups.choose(lineage.applied([backup(*one, "data") for one in made]), "data", "latest")
    assert (chosen.id, backups.warning(chosen)) == ("old-60", "")


@pytest.mark.parametrize("volume", [catalog.MANIFEST, "data"])
def test_only_backups_from_before_the_last_contact_expire_and_only_after_the_confirmation(volume: str) -> None:
    listed = [backup(*one, volume) for one in (("staging", 5), ("old", 10), ("old", 60), ("old", 110), ("new", 120))]
    assert expiry.expired(LINEAGE.applied(listed), 130) == []
    assert [one.id for one in expiry.expired(LINEAGE.confirmed().applied(listed), 130)] == ["old-10"]


@pytest.mark.parametrize(("complete_at", "expired"), [(49, ["old-10", "old-40"]), (30, ["old-10"]), (0, [])])
def test_no_backup_expires_that_has_writes_which_the_survivor_never_stored(
    complete_at: int, expired: list[str]
) -> None:
    lineage = Lineage((Recovery("old", "new", "m1", time=100, last_contact=50, complete_at=complete_at),)).confirmed()
    listed = lineage.applied([backup("old", 10), backup("old", 40), backup("new", 120)])
    assert sorted(one.id for one in expiry.expired(listed, 130)) == expired


def test_a_rebuild_follows_the_recovered_cluster_although_the_old_one_has_later_backups() -> None:
    made = [("old", 10), ("new", 120), ("old", 130)]
    assert rebuild.choose([backup(*one, rebuild.CLUSTER_STATE) for one in made], ["key"], "latest").id == "new-120"
    assert rebuild.choose_for_application([backup(*one) for one in made], "shop", "old").id == "new-120"


def test_each_machine_keeps_the_label_with_which_it_joined() -> None:
    later = Recovery("new", "newer", "m4", 200, 150), Recovery("newer", "newest", "m4", 300, 250)
    lineage = Lineage((*LINEAGE.recoveries, *later))
    assert [lineage.first_cluster(machine, "newest") for machine in ("m4", "m7")] == ["new", "newest"]
    assert lineage.of("new") == LINEAGE
    assert lineage.of("restored") == Lineage()


def test_no_backup_expires_if_the_last_contact_is_unknown() -> None:
    lineage = Lineage((Recovery("old", "new", "m1", time=100, last_contact=0, is_confirmed=True),))
    assert expiry.expired(lineage.applied([backup("old", 60), backup("new", 120)]), 130) == []


def test_the_backup_from_before_a_failed_migration_is_found_across_a_recovery() -> None:
    good, foreign, later = catalog.backups_of(
        LINEAGE.applied([backup("old", 10), backup("staging", 20), backup("new", 120)]), "shop"
    )
    marked = replace(later, failed_migration=2)
    assert catalog.last_unmarked([good, foreign, marked], marked) == good
