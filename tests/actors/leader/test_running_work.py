"""Which work the drain of a machine would interrupt, and which new jobs start although it is waiting."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from actors.leader.scheduling.new_jobs import reboot_hold
from actors.leader.scheduling.running_work import RunningWork
from actors.stored_units import new_record
from argosy_core.rules.backups.tasks import BackupTask, restore_file
from argosy_core.rules.records import ORDERS, PLACES, UNITS, Desired, Orders, PlaceRecord, key_of
from argosy_core.rules.records.clearances import DrainRequest

from .test_decisions import Stored

DATABASE = "[Container]\nImage=db\n[X-Argosy]\nApplication=shop\n"
JOB = f"[Service]\nType=oneshot\n{DATABASE}"
WORK = [
    ("backup.shop.service", BackupTask("shop", "/srv/backups").unit(), "the backup of shop", False),
    ("restore.shop.service", restore_file("shop", "/srv/backups"), "the restore of shop", False),
    ("shop-run.service", f"{JOB}OneOff=attached\n[Service]\nRemainAfterExit=yes\n", "the job shop-run.service", False),
    ("shop-mail.service", JOB, "the job shop-mail.service", True),
]


def place(stored: Stored, unit: str, text: str, machine: str) -> None:
    record = replace(new_record(text), desired=Desired.LAUNCHED)
    stored.put(key_of(UNITS, unit), record)
    stored.put(key_of(PLACES, machine, unit), PlaceRecord(record.content, record.hash, True))


@pytest.mark.parametrize(("unit", "text", "description", "can_wait"), WORK, ids=[row[0] for row in WORK])
def test_work_needs_its_own_machine_and_those_of_its_application(unit, text, description, can_wait):
    stored = Stored(unrelated="m3")
    place(stored, "shop-db.service", DATABASE, "m1")
    place(stored, unit, text, "m2")
    stored.put(key_of(ORDERS, "m2"), Orders(request=DrainRequest(0.0, round=1)))
    view = stored.begin().view
    work = RunningWork(view)
    assert [work.interrupted_by(machine) for machine in ("m1", "m2", "m3")] == [[description], [description], []]
    hold, _ = reboot_hold(view, unit, "m2", None)
    assert (hold is not None) == can_wait
