"""Intervals, daily pruning, and the doctor's judgment of schedules."""

from __future__ import annotations

import subprocess

import pytest

from argosy.drivers.backup.upkeep import PRUNE_INTERVAL_S
from argosy_core.rules.backups import expiry
from argosy_core.rules.backups.history import BackupCost, BackupHistory
from argosy_core.rules.backups.policy import POLICY_TAG, Policy, PolicyChange
from argosy_core.rules.backups.tasks import BackupTask
from argosy_core.rules.backups.timers import as_calendar, interval_of
from argosy_core.rules.troubles.data.backup_schedules import short_reach, suggestion
from kernel.ports.backups import Snapshot
from tests.previous import python_for, unpack_previous, version_of

HOUR = 3600
DAY = 86400
NOW = 20_000 * DAY
NEW = Policy.initial(PolicyChange())


@pytest.mark.parametrize(
    ("text", "seconds"), [("15m", 900), ("1min", 60), ("60m", HOUR), ("6h", 6 * HOUR), ("1d", DAY), ("7d", 7 * DAY)]
)
def test_an_interval_becomes_an_even_calendar(text, seconds):
    assert interval_of(as_calendar(text), NOW) == seconds


@pytest.mark.parametrize("text", ["0m", "7m", "90m", "5h", "2d"])
def test_an_uneven_interval_is_refused(text):
    with pytest.raises(ValueError, match="such as 15m"):
        as_calendar(text)


def test_the_previous_version_reads_the_same_rules(tmp_path):
    unit = BackupTask("shop", "/backups", policy=NEW, is_frequent=True).unit()
    script = (
        "import sys; from fleet.backups.tasks import BackupTask, Policy; from fleet.version import VERSION\n"
        "rules = BackupTask.of_unit(sys.argv[1]).rules\n"
        "print(VERSION, rules == Policy.parse(sys.argv[2]), rules.in_words())"
    )
    source = unpack_previous(tmp_path)
    command = [python_for(source), "-c", script, unit, str(NEW)]
    output = subprocess.run(command, cwd=source, capture_output=True, text=True, check=True).stdout
    assert output == f"{version_of(source)} True the last 30, 30 daily backups\n"


@pytest.mark.parametrize("policy", [NEW, Policy(), Policy(1)], ids=str)
def test_a_frequent_schedule_is_pruned_once_a_day(policy):
    snapshots = []
    prunings = 0
    for now in range(NOW, NOW + 5 * DAY, 900):
        snapshots.append(Snapshot(str(now), "data", now, unsafe="", tags=(f"{POLICY_TAG}{policy}",), is_own=True))
        if expiry.overdue(snapshots, now, PRUNE_INTERVAL_S, Policy.of_snapshot):
            prunings += 1
            expired = set(expiry.expired(snapshots, now))
            snapshots = [snapshot for snapshot in snapshots if snapshot not in expired]
    assert prunings in (4, 5) and len(snapshots) < 135
    assert not policy.daily or len({snapshot.time // DAY for snapshot in snapshots}) == 5


def test_only_a_count_that_cuts_the_history_is_reported():
    def history(count: int, days: float) -> BackupHistory:
        return BackupHistory("", count, NOW - days * DAY, NOW, noted=NOW)

    assert short_reach(Policy(), HOUR, None) == 30 * HOUR
    assert short_reach(Policy(), DAY, history(30, 2)) == 3 * DAY
    assert short_reach(Policy(), 0, history(30, 2)) == 2 * DAY
    assert short_reach(Policy(), DAY, history(29, 2)) is None
    assert short_reach(Policy(7), DAY, history(7, 5.99)) is None
    assert not any(short_reach(rules, 900, history(30, 0.3)) for rules in (NEW, Policy(0), Policy(weekly=4)))


@pytest.mark.parametrize(
    ("cost", "every"), [((60, 0.2, 0), "15m"), ((1200, 0.2, 0), "2h"), ((60, 3, 0), "hourly"), ((700, 0.2, 600), "4h")]
)
def test_the_suggested_schedule_fits_the_time_the_pause_and_the_dumps(cost, every):
    costs = [BackupCost(1, 0, 0), BackupCost(*cost)]
    assert f"--every {every}' fits" in suggestion("shop", NEW, DAY, costs, NOW)
    assert f"--every {every} --keep-daily 30'" in suggestion("shop", Policy(), DAY, costs, NOW)
    assert "burden it less" in suggestion("shop", NEW, 60, costs, NOW)
    assert not suggestion("shop", NEW, interval_of(every, NOW), costs, NOW)


@pytest.mark.parametrize(
    ("policy", "interval", "options"),
    [
        (Policy(90), DAY, " --keep-daily 90"),
        (Policy(weekly=8), DAY, " --keep-daily 30"),
        (Policy(7), DAY, " --keep-daily 30"),
        (Policy(12), 7 * DAY, " --keep-daily 30 --keep-weekly 12"),
        (Policy(7, daily=7), DAY, ""),
        (NEW, HOUR, ""),
    ],
    ids=str,
)
def test_the_suggested_command_keeps_the_present_history(policy, interval, options):
    assert f"--every 15m{options}' fits" in suggestion("shop", policy, interval, [BackupCost(1, 0, 0)], NOW)
