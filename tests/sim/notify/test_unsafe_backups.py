"""A backup that turns unsafe is reported, although its service succeeds."""

from __future__ import annotations

from unittest.mock import patch

from argosy_core.rules.backups.jobs import BackupJob, Flaw, Unsafe
from argosy_core.rules.workloads import Ended

from ..ports.processes import SimHandle
from .test_notifier import Scene, scene

UNIT = "backup-var-lib-db.service"


def back_up(s: Scene, status: int, no_block: bool = False) -> None:
    """One run with this exit status, and the time for its notification."""

    with patch("tests.sim.ports.processes.Ended", lambda step: Ended(step, code=status if step == "start.0" else 0)):
        s.fleet.do("unit.restart", units=[UNIT], no_block=no_block)
        s.world.run(90)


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


def test_a_flaw_is_reported_as_such_also_by_a_unit_of_version_0_4_0() -> None:
    with scene(size=1, agents=0) as s:
        server = s.add("hook")
        s.put(db="StateDirectory=db\n")
        s.do("unit.start", "db")
        content = BackupJob(("/var/lib/db",), "/backups").unit().partition("Secret=")[0].replace(" 21 22 23", "")
        s.fleet.do("unit.submit", files=[{"name": UNIT, "content": content}])
        back_up(s, Flaw.NOT_DELETED.status, no_block=True)
        [message] = server.messages
        assert "has the new backup, but old backups could not be deleted" in message.body


def test_a_completed_backup_is_not_repeated_when_its_machine_is_lost_and_returns() -> None:
    with scene(size=1, agents=1) as s:
        s.put(db="StateDirectory=db\n[X-Fleet]\nMachineID=a1\n")
        s.do("unit.start", "db")
        content = BackupJob(("/var/lib/db",), "/backups").unit().partition("Secret=")[0]
        s.fleet.do("unit.submit", files=[{"name": UNIT, "content": content}])
        back_up(s, 0)
        agent = s.machine("a1")
        with patch.object(SimHandle, "run", autospec=True, side_effect=SimHandle.run) as run:
            for seconds in (0, 90):
                agent.crash(power=True)
                s.world.run(seconds)
                agent.start()
                s.world.run(30)
        assert [call.args[0]._shim.unit for call in run.call_args_list] == ["db.service"] * 2
