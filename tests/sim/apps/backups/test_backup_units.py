"""The units of backups: their settings, and their end."""

from __future__ import annotations

from collections.abc import Iterator
from types import SimpleNamespace

import pytest

from argosy_core.rules.backups import expiry
from argosy_core.rules.backups.catalog import MANIFEST
from argosy_core.rules.backups.policy import KEEP_ALL, POLICY_TAG, Policy
from argosy_core.rules.backups.tasks import BackupTask
from argosy_core.rules.records import TimerRecord
from argosy_core.rules.unitfile import parser
from argosy_core.rules.unitfile.timers import timer
from kernel.ports.backups import Snapshot

from ...files.site import act_as, open_site, until
from ...ports.processes import _Shim
from ...shell import Shell
from ..shop import arguments, service

DAY_S = 24 * 3600


@pytest.fixture
def shell() -> Iterator[Shell]:
    with open_site(agents=0) as shell:
        shell.ask("secret.set", {"name": "restic-password", "value": b"x"})
        shell.ask("app.deploy", arguments({"db": service(more="[Service]\nStateDirectory=rows\n")}))
        until(shell, lambda: shell.ask("app.status", {"name": "shop"})["state"] == "running")
        yield shell


def policy_after(shell: Shell, *options: str) -> Policy:
    shell.ok("app", "backup", "shop", "--no-block", *options)
    return BackupTask.of_unit(shell.ok("unit", "cat", "backup.shop")).rules


def test_settings_stay_but_a_takeover_holds_for_one_repository(shell: Shell) -> None:
    assert policy_after(shell, "/first", "--keep=3", "--keep-weekly=8", "--dump-timeout=9h").dump_s == 9 * 3600
    assert policy_after(shell, "--take-over").taken_over == policy_after(shell).taken_over > 0
    assert policy_after(shell, "/second", "--dump-timeout=4h") == Policy(3, weekly=8)
    assert policy_after(shell, "--keep=all").keep == policy_after(shell).keep == KEEP_ALL
    for option in ("--keep=0", "--keep=some", "--keep-daily=1", "--dump-timeout=0", "--dump-timeout=infinity"):
        assert shell.run("app", "backup", "shop", option).exit_code == 2


@pytest.mark.parametrize(
    ("command", "volume", "series"),
    [("app backup shop --no-block", MANIFEST, "app-shop"), ("volume backup /var/lib/rows", "/var/lib/rows", "")],
)
def test_a_takeover_says_what_it_will_delete_and_can_be_declined(shell, monkeypatch, command, volume, series) -> None:
    made = [Snapshot(f"aaa{n}", volume, n / 10, unsafe="", series=series, is_own=n in (0, 4)) for n in range(5)]
    shell.fleet.repositories["/backups"] = [(one, b"") for one in made]
    monkeypatch.setattr(
        "argosy.cli.commands.backups.options.sys", SimpleNamespace(stdin=SimpleNamespace(isatty=lambda: True))
    )
    monkeypatch.setattr("click.confirm", lambda *_, **__: False)
    words = [*command.split(), "/backups", "--take-over", "--keep=3"]
    result = shell.run(*words)
    assert "delete 3 of the 5 existing backups after this one, including 2 made by other" in result.output
    assert result.exit_code == 1 and "backup" not in shell.ok("unit", "list")

    new = Snapshot("bbbb", volume, 9.0, unsafe="", series=series, is_own=True)
    assert expiry.expired([*made, new], 9.0, lambda _: Policy(3, taken_over=8)) == made[:3]
    shell.run(*words, "--yes")
    assert "backup" in shell.ok("unit", "list")


def test_a_new_schedule_keeps_what_the_removed_one_kept(shell: Shell) -> None:
    tags = (f"{POLICY_TAG}{Policy(monthly=12)}",)
    manifest = Snapshot("aaaa", MANIFEST, 1.0, series="app-shop", tags=tags, cluster="this", is_own=True)
    shell.fleet.repositories["/backups"] = [(manifest, b"")]
    assert policy_after(shell, "/backups", "--every=daily") == Policy(daily=30, monthly=12)
    assert policy_after(shell, "--keep-monthly=0") == policy_after(shell) == Policy(daily=30)


@pytest.mark.parametrize("is_operator", [False, True])
def test_a_running_backup_is_listed_and_ends_with_its_application(shell: Shell, monkeypatch, is_operator: bool) -> None:
    start = _Shim.start

    def run_until_stopped(shim: _Shim, step: str, main: bool, fence: int) -> None:
        """A simulated command ends after 10 ms, unless it is the main process."""
        start(shim, step, main or step == "start.0", fence)

    monkeypatch.setattr(_Shim, "start", run_until_stopped)
    shell.ok("app", "backup", "shop", "rest:https://me:secret@example.com/", "--every=daily", "--no-block")
    shell.ok("app", "backup", "shop", "/elsewhere", "--no-block")
    shell.ask(
        "unit.submit", {"files": [{"name": "backup.shop.mine.service", "content": "[Service]\nExecStart=/bin/x\n"}]}
    )
    assert "argosy unit stop backup.shop.service" in shell.ok("cluster", "operations")
    if is_operator:
        act_as(shell, role="operator", applications=["shop"])
    output = shell.ok("app", "remove", "shop")
    assert "example.com/ are kept" in output and "secret" not in output
    assert shell.units() == {"backup.shop.mine"}


def test_daily_backups_start_at_different_times_of_the_night() -> None:
    starts = set()
    for name in ("shop", "wiki", "mail", "git"):
        spec = parser.load_timer(f"backup.{name}.timer", BackupTask(name, "/backups").timer("daily"))
        first = timer.next_elapse(spec, TimerRecord("", 1.0), timer.Target(), 1.0)
        second = timer.next_elapse(spec, TimerRecord("", 1.0, last=first), timer.Target(), first)
        assert second - first == pytest.approx(DAY_S) and DAY_S <= first < DAY_S + 4 * 3600
        starts.add(first // 60)
    assert len(starts) == 4


@pytest.mark.parametrize(
    ("command", "unit"),
    [("app backup shop --no-block", "backup.shop.timer"), ("volume backup /var/lib/rows", "backup-var-lib-rows.timer")],
)
def test_only_a_new_daily_schedule_is_delayed(shell: Shell, command: str, unit: str) -> None:
    def delay_after(every: str) -> float:
        shell.run("--timeout=2", *command.split(), "/backups", f"--every={every}")
        spec = parser.load_timer(unit, shell.ok("unit", "cat", unit))
        assert len(spec.calendars) == 1
        return spec.randomized_delay

    earlier = "[Unit]\nDescription=Backups\n[Timer]\nOnCalendar=daily\nPersistent=yes\n"
    shell.ask("unit.submit", {"files": [{"name": unit, "content": earlier}]})
    assert [delay_after(every) for every in ("daily", "00:00", "daily", "daily")] == [0, 0, 4 * 3600, 4 * 3600]
