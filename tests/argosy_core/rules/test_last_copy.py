"""When a last copy counts as stale, and what the storage reports on its way back to three copies."""

from __future__ import annotations

import pytest

from argosy_core.rules.storage import judgement
from argosy_core.rules.storage.cluster import Member, Phase, StorageCluster
from argosy_core.rules.storage.server_port import Disk, Group, Survey
from argosy_core.rules.storage.staleness import Epoch, GroupCopy, OsdState, PoolState, staleness
from argosy_core.rules.storage.status import Health

COMPLETE = GroupCopy("1'9", "1'9", 0, last_epoch_started=1)


def judge(history: str, copy: GroupCopy = COMPLETE) -> str:
    """Each word is an epoch with the OSDs that are up; a ``!`` says that they have begun to serve together."""
    epochs = {}
    osds = [OsdState(number, 0, 0, 0, 0) for number in range(3)]
    for epoch, word in enumerate(history.split(), 1):
        for number, old in enumerate(osds):
            up = str(number) in word
            up_from = epoch if up and not old.up else old.up_from
            down_at = epoch if old.up and not up else old.down_at
            osds[number] = OsdState(number, up, up_from, epoch if up and "!" in word else old.up_thru, down_at)
        epochs[epoch] = Epoch(epoch, osds.copy(), [PoolState(1, 1, 2)])
    return staleness(0, [copy], epochs[len(epochs)], epochs.__getitem__)


@pytest.mark.parametrize("history", ["012!", "012! 01!", "012! 12", "012! 01! 1!", "012! - 0 -"])
def test_a_copy_is_usable_if_no_write_can_have_passed_it(history: str) -> None:
    assert judge(history) == ""


@pytest.mark.parametrize("history", ["012! 12!", "012! 12! 1", "012! 12! 012", "012! 12! - 0 - 0"])
def test_a_copy_stays_stale_when_its_disk_merely_starts_again(history: str) -> None:
    assert "went on accepting writes" in judge(history)


def test_a_copy_is_usable_again_once_it_has_caught_up() -> None:
    history = "012! 12! 012!"
    assert "catching up" in judge(history, GroupCopy("2'9", "1'5", 0, 3))
    assert "catching up" in judge(history, GroupCopy("2'9", "2'9", 1, 3))
    assert judge(history, GroupCopy("2'9", "2'9", 0, 3)) == ""


@pytest.mark.parametrize(
    ("members", "copies", "minimum", "health"),
    [
        (1, 1, 1, Health.DEGRADED),
        (3, 1, 1, Health.REPAIRING),
        (2, 2, 1, Health.DEGRADED),
        (3, 3, 1, Health.REPAIRING),
        (3, 3, 2, Health.HEALTHY),
    ],
)
def test_the_minimum_follows_the_copies_and_not_the_machines(
    members: int, copies: int, minimum: int, health: Health
) -> None:
    cluster = StorageCluster(
        "", Phase.READY, members=tuple(Member(f"m{n}", f"m{n}", "", n, 1000) for n in range(members))
    )
    disks = tuple(Disk(number, True) for number in range(members))
    survey = Survey(
        serves_folders=True, disks=disks, groups=(Group(True, copies == 3, tuple(range(copies))),), copies_min=minimum
    )
    status = judgement.feared(judgement.status_of(cluster, survey, {}), {})
    assert (status.health, status.has_one_copy) == (health, copies == 1)
    assert judgement.can_raise_minimum(survey) == (minimum == 1 < copies)
