"""The history, the retries and the status of scheduled backups."""

from __future__ import annotations

import json
from collections.abc import Iterator

import pytest

from argosy.drivers.backup import repository
from argosy_core.rules.backups.history import cost_tag
from argosy_core.rules.backups.policy import Policy
from argosy_core.rules.backups.tasks import BackupTask
from kernel.ports.protocols import VolumeError

from ...journeys import project
from ...journeys.backups import ADDRESS
from ...journeys.site import Setting, Site, open_site

HOUR = 3600
DAY = 86400


@pytest.fixture
def site(tmp_path) -> Iterator[Site]:
    with open_site(tmp_path, Setting(8)) as site:
        site.publish(project.DATABASE)
        site.ask("secret.set", {"name": "restic-password", "value": b"made-up"})
        database = {**project.SERVER, "image": project.DATABASE, "volumes": [f"rows:{project.ROWS}"]}
        (tmp_path / "blog").mkdir()
        (tmp_path / "blog/compose.yaml").write_text(json.dumps({"services": {"db": database}, "volumes": {"rows": {}}}))
        site.ok("app", "deploy", "blog", cwd=tmp_path)
        yield site


def wait(site: Site, seconds: float) -> None:
    site.skip(seconds)
    site.world.run(8)


def findings(site: Site) -> dict[str, str]:
    report = json.loads(site.run("doctor", "--json").stdout)
    return {problem["id"].partition("/")[0]: problem["fix"] for problem in report["problems"]}


def task(site: Site) -> BackupTask:
    return BackupTask.of_unit(site.ok("unit", "cat", "backup.blog"))


class Outage:
    """Makes the repository unreachable for the services, and counts their attempts."""

    def __init__(self, site: Site) -> None:
        self.attempts = 0
        self.is_over = False
        snapshots = repository.snapshots

        def refuse():
            if self.is_over:
                return snapshots()
            self.attempts += 1
            raise VolumeError("connection refused")

        site._patch.setattr(repository, "snapshots", refuse)


def test_more_backups_do_not_push_out_the_nights(site):
    assert "Backups:" not in site.ok("app", "status", "blog")
    site.ok("app", "backup", "blog", ADDRESS, "--every", "03:00 UTC")
    wait(site, (3 * HOUR - site.clock.time()) % DAY)
    wait(site, DAY)
    night = site.backups.ids("blog")[-1]
    wait(site, DAY)
    for _ in range(31):
        site.ok("app", "backup", "blog")
    assert night in site.backups.ids("blog") and "short-history" not in findings(site)
    wait(site, 2 * HOUR)
    assert "Backups: the newest safe one is 2h old; they reach back " in site.ok("app", "status", "blog")
    reach = json.loads(site.ok("app", "status", "blog", "--json"))["backups"]
    assert reach["count"] == len(site.backups.ids("blog")) and reach["oldest_age"] > 2 * DAY


def test_a_stored_count_stays_and_the_doctor_names_the_option(site):
    site.ok("app", "backup", "blog", ADDRESS, "--every", "weekly", "--keep", "3")
    site.ok("app", "backup", "blog")
    assert task(site).rules == Policy(3) and "short-history" not in findings(site)
    site.ok("app", "backup", "blog", "--every", "daily")
    fix = findings(site)["short-history"]
    assert fix == "argosy app backup blog --keep-daily 30"
    site.ok(*fix.split()[1:])
    assert "short-history" not in findings(site)


@pytest.mark.parametrize("command", [("cluster", "backup"), ("volume", "backup", "blog.rows")], ids=" ".join)
def test_the_cluster_and_a_volume_have_the_same_rules(site, command):
    unit = "backup._cluster" if "cluster" in command else "backup-blog.rows"
    site.ok(*command, ADDRESS, "--every", "15m")
    text = site.ok("unit", "cat", unit)
    assert "=keep:30+daily:30\n" in text and "ARGOSY_BACKUP_FREQUENT" in text
    assert "short-history" not in findings(site)
    site.ok(*command, ADDRESS, "--keep-daily", "0")
    site.ok(*findings(site)["short-history"].split()[1:])
    assert site.ok("unit", "cat", unit) == text


def test_late_runs_do_not_pile_up_and_the_doctor_suggests_a_schedule(site):
    site.ok("app", "backup", "blog", ADDRESS, "--every", "daily")
    assert "'argosy app backup blog --every 15m' fits" in site.run("doctor").output
    assert not task(site).is_frequent
    site.ok("app", "backup", "blog", "--every", "15m")
    assert task(site).is_frequent and "--every 15m" not in site.run("doctor").output
    wait(site, (60 - site.clock.time()) % 900 + 900)
    before = len(site.backups.ids("blog"))
    wait(site, 5 * HOUR)
    site.world.run(60)
    assert len(site.backups.ids("blog")) == before + 1
    site.backups.cost_tag = cost_tag(3, 0)
    wait(site, 900)
    assert "--every hourly' fits that, and would burden it less" in site.run("doctor").output
    assert "such as 15m" in site.run("app", "backup", "blog", "--every", "7m").output


def test_a_failed_night_is_reported_and_retried_three_times(site):
    site.ok("app", "backup", "blog", ADDRESS, "--every", "03:00 UTC")
    outage = Outage(site)
    wait(site, (3 * HOUR - site.clock.time()) % DAY)
    assert outage.attempts == 1 and "backup-failed" in findings(site)
    for _ in range(6):
        wait(site, HOUR)
    assert outage.attempts == 4
    wait(site, 18 * HOUR)
    assert outage.attempts == 5
    outage.is_over = True
    wait(site, 300)
    assert len(site.backups.ids("blog")) == 2 and "backup-failed" not in findings(site)

    outage.is_over = False
    began = site.clock.time()
    assert site.run("app", "backup", "blog").exit_code == 1 and site.clock.time() - began < 60
    wait(site, 2 * HOUR)
    assert outage.attempts == 6, "a backup by hand is not retried"


@pytest.mark.parametrize(("days", "is_kept"), [(2, True), (31, False)])
def test_frequent_backups_do_not_push_out_the_way_back_from_a_release(site, tmp_path, days, is_kept):
    site.ok("app", "backup", "blog", ADDRESS, "--every", "15m", "--keep", "2", "--keep-daily", "30")
    file = tmp_path / "blog/compose.yaml"
    file.write_text(file.read_text().replace('"image"', '"hostname": "second", "image"'))
    site.ok("app", "deploy", "blog", "--backup", cwd=tmp_path)
    for seconds in (900, 900, 900, days * DAY, DAY):
        wait(site, seconds)
    assert (site.run("app", "rollback", "blog", "--data", "--yes").exit_code == 0) == is_kept


@pytest.mark.parametrize(
    "command", [("app", "backup", "blog"), ("cluster", "backup"), ("volume", "backup", "blog.rows")], ids=" ".join
)
def test_a_denser_schedule_names_the_history_that_it_would_cost(site, command):
    def schedule(*options: str) -> str:
        done = site.run(*command, ADDRESS, "--every", *options)
        assert done.exit_code == 0, done.output
        return done.output

    assert "displace" not in schedule("daily", "--keep", "90") + schedule("03:00")
    assert "add --keep-daily 90" in schedule("15m")
    assert "displace" not in schedule("daily") + schedule("15m", "--keep-daily", "90")


def test_the_backup_of_an_application_makes_room_in_a_full_repository(site):
    site.ok("app", "backup", "blog", ADDRESS, "--every", "15m", "--keep", "1")
    save_dump = repository.save_dump

    def save_if_there_is_room(*arguments):
        if len(site.backups.ids("blog")) >= 3:
            raise VolumeError("restic: Fatal: unable to save snapshot: no space left on device")
        save_dump(*arguments)

    site._patch.setattr(repository, "save_dump", save_if_there_is_room)
    for _ in range(4):
        site.ok("app", "backup", "blog")
