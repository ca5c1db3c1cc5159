"""A backup that turns unsafe is reported, although its service succeeds."""

from __future__ import annotations

from unittest.mock import patch

import pytest

from fleet.volumes.backup_jobs import BackupJob, Unsafe
from fleet.workloads import Ended

from .test_notifier import Scene, scene

UNIT = "backup-var-lib-db.service"


def back_up(s: Scene, status: int) -> None:
    """One run with this exit status, and the time for its notification."""

    with patch("runners.sim.processes.Ended", lambda step: Ended(step, code=status if step == "start.0" else 0)):
        s.fleet.do("unit.restart", units=[UNIT])
        s.world.run(90)


@pytest.mark.thorough
def test_unsafe_backups_are_reported_once_unless_they_were_chosen() -> None:
    with scene(size=1, agents=0) as s:
        server = s.add("hook")
        s.put(db="StateDirectory=db\n")
        s.do("unit.start", "db")
        content = BackupJob(("/var/lib/db",), "/backups").unit().partition("Secret=")[0]
        s.fleet.do("unit.submit", files=[{"name": UNIT, "content": content}])
        back_up(s, Unsafe.NO_PAUSE.status)
        assert not server.messages
        for status in (Unsafe.NO_ROOM.status, Unsafe.NO_ROOM.status, 0):
            back_up(s, status)
        began, ended = (message.body for message in server.messages)
        assert "Trouble: the last backup of volume /var/lib/db is unsafe" in began and Unsafe.NO_ROOM.reason in began
        assert "Resolved: the last backup" in ended
