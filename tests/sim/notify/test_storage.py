"""Problems of the replicated storage reach the targets of notifications."""

from __future__ import annotations

import pytest

from argosy_core.rules.storage.status import STATUS, Health, StorageStatus
from kernel.ports.replicated import Usage
from kernel.sim import Faults, World

from ..ports.replicated import SimReplicated
from ..storage.test_reports import HEALTHY
from ..storage.volume_site import DATA, VolumeSite, unit
from .senders import add_senders

URL = "json://127.0.0.1/hook"


def test_missing_copies_and_a_full_volume_are_reported_until_they_end(monkeypatch: pytest.MonkeyPatch) -> None:
    with World(1, Faults()) as world:
        servers = {}
        site = VolumeSite(world, size=1, before=lambda fleet: servers.update(hook=add_senders(fleet)[URL]))
        site.run(db=unit("block size=1G"))
        site.fleet.do("notify.add", url=URL, name="hook")
        for status, used in ((StorageStatus(Health.DEGRADED), 1000 << 20), (HEALTHY, 0)):
            site.store(STATUS, status)
            monkeypatch.setattr(SimReplicated, "usage", lambda *_, used=used: Usage(1 << 30, used))
            world.run(90)
        sent = "\n".join(message.body for message in servers["hook"].messages)
        for summary in ("the replicated storage is degraded", f"volume {DATA} is running out of space"):
            assert sent.count(f"Trouble: {summary}") == sent.count(f"Resolved: {summary}") == 1
