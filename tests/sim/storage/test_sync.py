"""Which volumes wait for every write: the default changes only for new volumes, and only by a choice."""

from __future__ import annotations

import pytest

from argosy_core.rules.apps.data import storage_choices as choices
from argosy_core.rules.unitfile import parser
from kernel.sim import Faults, World

from ..apps.shop import Shop
from ..ports.replicated import SimReplicated
from ..troubles.test_doctor import ids, report
from . import test_servers
from .test_releases import keeping
from .volume_site import DATA, VolumeSite, unit


def test_a_new_storage_behaves_like_a_local_disk() -> None:
    with World(1, Faults()) as world:
        site = test_servers.Site(world)
        assert site.ask("storage.enable")["sync"] is False
        assert "storage/default" not in ids(report(site))


def test_an_earlier_storage_keeps_its_default_and_volumes_keep_their_setting(monkeypatch: pytest.MonkeyPatch) -> None:
    def release(**more: str) -> str:
        files.update(more)
        notes = str(shop.release(files)["notes"])
        assert not shop.ended()["reason"]
        return notes

    def synced() -> set[str]:
        return {name for name in files if site.record(f"/var/lib/{name}").sync}

    with World(1, Faults()) as world:
        site, files = VolumeSite(world), {}
        shop = Shop(site, monkeypatch)
        assert "can lose" not in release(old=keeping("old", "block size=64M"))
        assert synced() == {"old"} and "storage/default" in ids(report(site))
        site.fleet.do("storage.configure", sync=False)
        assert "storage/default" not in ids(report(site))
        kinds = {"new": "block size=64M", "safe": "block size=64M sync=yes", "shared": "shared size=64M"}
        assert "{sync: true}" in release(**{name: keeping(name, kind) for name, kind in kinds.items()})
        assert synced() == {"old", "safe", "shared"}
        site.run(db=unit("block size=64M"))
        assert not site.record().sync
        site.fleet.do("storage.configure", sync=True)
        release(old=keeping("old", "block size=64M sync=no"))
        assert synced() == {"safe", "shared"}


@pytest.mark.parametrize(("recorded", "expected"), [(None, True), (True, True), (False, False)])
def test_a_restored_volume_keeps_its_setting(recorded: bool | None, expected: bool) -> None:
    users = choices.users_of([parser.load_shared("db.service", f"[Service]\nExecStart=/bin/db\n{unit()}")])
    assert choices.for_restored(DATA, users, recorded).sync == expected


def test_a_volume_is_flushed_before_the_snapshot_of_a_backup(monkeypatch: pytest.MonkeyPatch) -> None:
    calls = []
    for name in ("flush", "take_snapshot"):
        monkeypatch.setattr(SimReplicated, name, lambda *_, name=name: calls.append(name))
    with World(1, Faults()) as world:
        site = VolumeSite(world)
        site.run(db=unit("block sync=no"))
        site.fleet.do("host.volume-snapshot", volume=DATA, snapshot="backup-1", action="take")
        assert calls == ["flush", "take_snapshot"]
