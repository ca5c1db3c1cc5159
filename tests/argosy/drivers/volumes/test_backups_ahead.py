"""A backup that was made while the clock was far ahead must not pass for the latest until that date."""

from __future__ import annotations

import time
from unittest.mock import Mock

import pytest

from argosy.control.rehearsals.updating import newest
from argosy.drivers.backup.shared_listings import Repositories
from argosy.drivers.volumes import restic
from argosy_core.rules.backups import catalog
from argosy_core.rules.backups import volume_backups as backups
from argosy_core.rules.rebuild import catalog as rebuild
from kernel.ports.backups import Repository, Snapshot


def listed(volume: str, series: str = "", days: tuple[int, int] = (0, 300)) -> list[Snapshot]:
    """Return a host's listing of the backups aaaa and bbbb, which are dated so many days from now."""
    tags = (f"{rebuild.KEY_TAG}key",)
    stored = [
        Snapshot(name, volume, time.time() + day * 86400, unsafe="", series=series, tags=tags)
        for name, day in zip(("aaaa", "bbbb"), days, strict=True)
    ]
    host = Repositories(None, "")
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(restic, "snapshot_ids", Mock(return_value=frozenset()))
        patch.setattr(restic, "read_snapshots", Mock(return_value=stored))
        snapshots = host.snapshots(Repository("/backups", {}))
    host.close()
    return snapshots


@pytest.mark.parametrize(
    ("choose", "subject", "kind"),
    [
        (backups.choose_files, "data", ("data",)),
        (catalog.choose, "shop", (catalog.MANIFEST, catalog.series_of("shop"))),
        (rebuild.choose, ["key"], (rebuild.CLUSTER_STATE,)),
    ],
)
def test_a_restore_needs_a_choice_unless_all_backups_are_ahead(choose, subject, kind) -> None:
    with pytest.raises(ValueError, match=r"future.*--snapshot aaaa.*--snapshot bbbb"):
        choose(listed(*kind), subject, "latest")
    assert choose(listed(*kind), subject, "bbbb").id == "bbbb"
    assert choose(listed(*kind, days=(299, 300)), subject, "latest").id == "bbbb"


def test_an_update_finds_the_backup_that_it_has_just_made() -> None:
    assert newest(catalog.backups_of(listed(catalog.MANIFEST, catalog.series_of("shop")), "shop")).id == "aaaa"
