"""``--in-place`` deletes data, so it is interrupted and made to fail at each step."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator
from typing import Any, NoReturn

import pytest

from actors.local import identity
from actors.operator.verbs import volume as volume_verbs
from actors.operator.verbs.backups import app_backup as verbs
from argosy_core.rules.backups.volume_backups import BEFORE_RESTORE
from kernel.errors import Failed
from kernel.ports.protocols import NotSaved, Space, VolumeError

from ...files.site import open_site, until
from ...ports.volumes import SimVolumes
from ...shell import Shell
from ...units.test_kept_data import DATA
from ...units.test_kept_data import Case as VolumeCase
from .test_restores import FILES, NAMES, REPOSITORY, Case, interrupt


@pytest.fixture
def shell(monkeypatch: pytest.MonkeyPatch) -> Iterator[Shell]:
    monkeypatch.setattr("argosy.cli.output.volume_progress.POLL_S", 0)
    with open_site() as opened:
        yield opened


def broken(*_: object) -> NoReturn:
    raise VolumeError("restic: connection refused")


def refuse(*_: object) -> NoReturn:
    raise NotSaved("read-only file system")


def ways_back(shell: Shell) -> list[bytes]:
    return [data for snapshot, data in shell.fleet.repositories[REPOSITORY] if snapshot.series == BEFORE_RESTORE]


def is_running(shell: Shell, unit: str = "shop-db.service") -> bool:
    return any(row["unit"] == unit and row["active"] == "active" for row in shell.ask("unit.list", {}))


def run_as_printed(shell: Shell, line: str) -> None:
    for command in line.split(" && "):
        shell.ok(*shlex.split(command)[1:])


def leave_free(patch: pytest.MonkeyPatch, free: int) -> None:
    patch.setattr(SimVolumes, "space", lambda *_: Space(1000, free))


def test_the_error_names_the_option_and_the_printed_command_undoes_it(shell: Shell, monkeypatch) -> None:
    case = VolumeCase(shell)
    leave_free(monkeypatch, 5)
    assert "--in-place" in case.restore("aaaa").output and case.disk == {DATA: b"today"}
    said = case.restored("aaaa", "--in-place")
    assert case.disk == {DATA: b"saved rows"} and is_running(shell)
    case.restored("latest", "--in-place", "--no-keep")
    assert case.disk == {DATA: b"saved rows"} and ways_back(shell) == [b"today"]
    assert "files before a restore" in shell.ok("volume", "backups", DATA, REPOSITORY)
    run_as_printed(shell, said.split("'")[-2])
    assert case.disk == {DATA: b"today"}


@pytest.mark.parametrize("fault", ["hold", "read_through", "save", "room"])
def test_a_failed_preparation_deletes_nothing(shell: Shell, monkeypatch, fault: str) -> None:
    case = VolumeCase(shell)
    if fault == "room":
        leave_free(monkeypatch, 4)
    else:
        monkeypatch.setattr(SimVolumes, fault, broken)
    result = case.restore("aaaa", "--in-place")
    assert result.exit_code == 1 and "the data is unchanged" in result.output
    assert case.disk == {DATA: b"today"} and is_running(shell)


def test_data_that_cannot_be_backed_up_is_deleted_only_with_no_keep(shell: Shell, monkeypatch) -> None:
    case = VolumeCase(shell)
    monkeypatch.setattr(SimVolumes, "save", refuse)
    result = case.restore("aaaa", "--in-place")
    assert result.exit_code == 1 and "read-only file system" in result.output and "add --no-keep" in result.output
    assert case.disk == {DATA: b"today"} and is_running(shell)
    assert "no way back to the former data" in case.restored("aaaa", "--in-place", "--no-keep")
    assert case.disk == {DATA: b"saved rows"}


def test_the_undo_makes_an_empty_volume_empty_again(shell: Shell) -> None:
    case = VolumeCase(shell)
    case.disk[DATA] = b""
    said = case.restored("aaaa", "--in-place")
    assert case.disk == {DATA: b"saved rows"}
    run_as_printed(shell, said.split("'")[-2])
    assert case.disk == {DATA: b""}


@pytest.mark.parametrize("options", [["--in-place"], []])
def test_nothing_uses_an_emptied_volume_until_a_restore_has_finished(shell: Shell, monkeypatch, options) -> None:
    case = VolumeCase(shell)
    with monkeypatch.context() as patch:
        patch.setattr(SimVolumes, "fetch", broken)
        result = case.restore("aaaa", "--in-place")
        assert result.exit_code == 1 and "incomplete" in result.output and "unchanged" not in result.output
        assert case.restore("aaaa", *options).exit_code == 1
    with monkeypatch.context() as patch:
        patch.setattr(SimVolumes, "switch", broken)
        assert case.restore("aaaa", *options).exit_code == 1
    for command in (
        f"volume cancel {DATA}",
        f"volume move {DATA} a1",
        f"app backup shop {REPOSITORY}",
        "app clone shop copy",
    ):
        assert "incomplete" in shell.run(*command.split()).output, command
    assert "incomplete" in shell.ok("volume", "list")
    shell.run("--timeout=5", "volume", "backup", DATA, REPOSITORY)
    shell.fleet.machines[0].crash(power=True)
    shell.fleet.machines[0].start()
    shell.world.run(120)
    assert not [row for row in shell.ask("unit.list", {}) if row["active"] in ("active", "activating")]
    assert "incomplete" in shell.run("doctor").output
    units = [row["unit"] for row in shell.ask("unit.list", {})]
    assert len(units) == 2 and all("incomplete" in shell.ok("unit", "why", unit) for unit in units)
    said = case.restored("aaaa", *options)
    assert case.disk == {DATA: b"saved rows"} and is_running(shell) and ways_back(shell) == [b"today"]
    assert ("former data is backed up" in said) == bool(options)


@pytest.mark.parametrize("step", ["read_through", "save", "empty", "fetch", "switch"])
def test_it_goes_on_after_a_power_cut(shell: Shell, monkeypatch, step: str) -> None:
    case = VolumeCase(shell)
    machine = shell.fleet.machines[0]
    original = getattr(SimVolumes, step)
    cuts = []

    def cut_afterwards(*arguments: object) -> object:
        if not cuts:
            cuts.append(step)
            shell.world.call_later(0, lambda: machine.crash(power=True))
        return original(*arguments)

    monkeypatch.setattr(SimVolumes, step, cut_afterwards)
    case.restored("aaaa", "--in-place", "--no-block")
    until(shell, lambda: bool(cuts))
    shell.world.run(5)
    machine.start()
    shell.world.run(120)
    assert case.disk == {DATA: b"saved rows"} and is_running(shell) and set(ways_back(shell)) == {b"today"}


def test_an_older_machine_prevents_it(shell: Shell, monkeypatch) -> None:
    case = VolumeCase(shell)
    monkeypatch.setattr(identity, "VERSION", "0.11.0")
    shell.fleet.machines[1].crash(power=False)
    shell.fleet.machines[1].start()
    until(shell, lambda: "0.11.0" in {row["argosy"] for row in shell.ask("machine.list", {})})
    assert "0.12.0" in case.restore("aaaa", "--in-place").output and case.disk == {DATA: b"today"}


def test_no_volume_of_an_application_is_emptied_before_all_are_saved(shell: Shell, monkeypatch, caplog) -> None:
    case = Case(shell, monkeypatch)
    case.back_up(FILES)
    seen = []
    case.before(verbs.SWITCH, lambda: seen.append((list(shell.fleet.data["a1"].values()), ways_back(shell))))
    assert "deletes the present data" in case.request("--in-place")
    case.run()
    assert seen == [([b"present"] * len(NAMES),) * 2] and caplog.text.count("former data is backed up") == len(NAMES)
    case.await_running_with(b"saved")


def test_one_line_undoes_the_restore_of_an_application(shell: Shell, monkeypatch, caplog) -> None:
    caplog.set_level("INFO", "argosy.backup")
    case = Case(shell, monkeypatch)
    case.back_up(FILES)
    case.request("--in-place")
    case.run()
    case.await_running_with(b"saved")
    (line,) = re.findall(r"'(.*)' undoes the whole restore", caplog.text)
    run_as_printed(shell, line)
    case.await_running_with(b"present")


@pytest.mark.parametrize("failing", ["d1", ""], ids=["one volume", "all volumes"])
def test_one_line_undoes_a_restore_that_has_failed_halfway(shell: Shell, monkeypatch, caplog, failing) -> None:
    caplog.set_level("INFO", "argosy.backup")
    case = Case(shell, monkeypatch)
    case.back_up(FILES)
    fetch = SimVolumes.fetch
    case.request("--in-place")
    with monkeypatch.context() as patch:
        patch.setattr(SimVolumes, "fetch", lambda *args: broken() if args[1].endswith(failing) else fetch(*args))
        with pytest.raises(Failed, match="stays stopped"):
            case.run()
    shell.ok("unit", "stop", "restore.shop")
    (line,) = re.findall(r"'(.*)' undoes the whole restore", caplog.text)
    steps = line.split(" && ")
    run_as_printed(shell, " && ".join(steps[:-2]))
    if failing:
        assert "do not fit each other" in shell.run("app", "start", "shop").output
    run_as_printed(shell, " && ".join(steps[-2:]))
    case.await_running_with(b"present")


@pytest.mark.parametrize("empty", ["d0", "d1"], ids=["another is empty", "the failed one is empty"])
def test_the_undo_of_a_half_restore_starts_an_application_with_an_empty_volume(
    shell: Shell, monkeypatch, caplog, empty
) -> None:
    caplog.set_level("INFO", "argosy.backup")
    case = Case(shell, monkeypatch)
    case.back_up(FILES)
    disk = shell.fleet.data["a1"]
    disk[next(volume for volume in disk if volume.endswith(empty))] = b""
    present = dict(disk)
    fetch = SimVolumes.fetch
    case.request("--in-place")
    with monkeypatch.context() as patch:
        patch.setattr(SimVolumes, "fetch", lambda *args: broken() if args[1].endswith("d1") else fetch(*args))
        with pytest.raises(Failed, match="stays stopped"):
            case.run()
    shell.ok("unit", "stop", "restore.shop")
    (line,) = re.findall(r"'(.*)' undoes the whole restore", caplog.text)
    run_as_printed(shell, line)
    until(shell, lambda: case.state() == "running")
    assert disk == present


def test_the_undo_hides_the_password_of_an_address_and_runs_all_the_same(shell: Shell) -> None:
    case = VolumeCase(shell)
    address = "rest:https://me:hunter2@backups.example/"
    shell.fleet.repositories[address] = shell.fleet.repositories.pop(REPOSITORY)
    said = shell.run("volume", "restore", DATA, address, "--snapshot", "aaaa", "--in-place").output
    assert "hunter2" not in said
    run_as_printed(shell, said.split("'")[-2])
    assert case.disk == {DATA: b"today"}


def test_a_canceled_restore_starts_the_application_on_its_data(shell: Shell, monkeypatch) -> None:
    case = Case(shell, monkeypatch)
    case.back_up(FILES)
    case.before(verbs.SWITCH, interrupt)
    case.request("--in-place")
    with pytest.raises(KeyboardInterrupt):
        case.run()
    case.await_running_with(b"present")


def test_the_volumes_of_an_application_must_fit_together(shell: Shell, monkeypatch) -> None:
    case = Case(shell, monkeypatch)
    case.back_up(FILES)
    data = shell.fleet.data["a1"]
    data.update(dict.fromkeys(data, b"p"))
    leave_free(monkeypatch, 6)
    case.request("--in-place")
    with pytest.raises(Failed, match=r"would be free.*no data was replaced"):
        case.run()
    case.await_running_with(b"p")


def test_an_application_stays_stopped_until_the_restore_is_repeated(shell: Shell, monkeypatch) -> None:
    case = Case(shell, monkeypatch)
    case.back_up(FILES)
    case.request("--in-place")
    with monkeypatch.context() as patch:
        patch.setattr(SimVolumes, "fetch", broken)
        with pytest.raises(Failed, match="stays stopped"):
            case.run()
    shell.ok("unit", "stop", "restore.shop")
    shell.run("unit", "start", "shop-db", "--no-block")
    shell.world.run(60)
    assert not is_running(shell)
    case.request("--in-place")
    case.run()
    case.await_running_with(b"saved")
    assert ways_back(shell) == [b"present"] * len(NAMES)


def test_an_application_runs_until_all_its_backups_are_read(shell: Shell, monkeypatch) -> None:
    case = Case(shell, monkeypatch)
    case.back_up(FILES)
    read = []

    def fail_at_last(_: SimVolumes, volume: str, *__: object) -> int:
        read.append(volume)
        return broken() if len(read) == len(NAMES) else 5

    monkeypatch.setattr(SimVolumes, "read_through", fail_at_last)
    case.before(verbs.STOP, lambda: pytest.fail("it was stopped"))
    case.request("--in-place")
    with pytest.raises(Failed, match="no data was replaced"):
        case.run()
    assert not ways_back(shell)
    case.await_running_with(b"present")


def test_a_failed_backup_of_one_volume_leaves_all_as_they_are(shell: Shell, monkeypatch) -> None:
    case = Case(shell, monkeypatch)
    case.back_up(FILES)
    save = SimVolumes.save

    def refuse_last(*arguments: Any) -> str:
        return refuse() if len(ways_back(shell)) == len(NAMES) - 1 else save(*arguments)

    monkeypatch.setattr(SimVolumes, "save", refuse_last)
    case.request("--in-place")
    with pytest.raises(Failed, match=r"--no-keep.*no data was replaced"):
        case.run()
    case.await_running_with(b"present")


@pytest.mark.parametrize("is_slow", [False, True])
def test_an_interrupted_service_waits_for_the_volumes_and_empties_none_twice(
    shell: Shell, monkeypatch, is_slow
) -> None:
    case = Case(shell, monkeypatch)
    case.back_up(FILES)
    case.before(verbs.SWITCH, lambda: case.before(volume_verbs.OPERATION, interrupt))
    case.request("--in-place")
    with pytest.raises(KeyboardInterrupt):
        case.run()
    if is_slow:  # The downloads outlast the time that units get to stop.
        monkeypatch.setattr("argosy.cli.apps.backups.restore.STOP_WAIT_S", 0)
    case.run()
    case.await_running_with(b"saved")
    assert ways_back(shell) == [b"present"] * len(NAMES)


def test_a_repeated_restore_names_the_way_back_to_the_data_before_the_first(shell: Shell, monkeypatch, caplog) -> None:
    case = Case(shell, monkeypatch)
    case.back_up(FILES)
    fetch = SimVolumes.fetch
    case.request("--in-place")
    with monkeypatch.context() as patch:
        patch.setattr(SimVolumes, "fetch", lambda *args: broken() if args[1].endswith("d1") else fetch(*args))
        with pytest.raises(Failed, match="stays stopped"):
            case.run()
    first = set(re.findall(r"'argosy volume restore .*'", caplog.text))
    caplog.clear()
    case.request("--in-place")
    case.run()
    assert len(first) == len(NAMES) and first <= set(re.findall(r"'argosy volume restore .*'", caplog.text))


@pytest.mark.parametrize("step", ["prepare", "fetch"])
def test_a_disk_that_turns_out_to_be_full_names_the_option(shell: Shell, monkeypatch, step: str) -> None:
    def overflow(*_: object) -> NoReturn:
        raise VolumeError("No space left on device")

    case = VolumeCase(shell)
    monkeypatch.setattr(SimVolumes, step, overflow)
    assert "--in-place" in case.restore("aaaa").output and case.disk == {DATA: b"today"}


@pytest.mark.parametrize(("victim", "step"), [("leader", "fetch"), ("a1", "fetch")])
def test_an_application_is_restored_although_a_machine_fails_at_its_second_volume(
    monkeypatch, victim: str, step: str
) -> None:
    with open_site(size=3) as shell:
        case = Case(shell, monkeypatch)
        case.back_up(FILES)
        original = getattr(SimVolumes, step)
        calls = []

        def fail_briefly() -> None:
            machine = shell.fleet.leader() if victim == "leader" else shell.fleet.machines[-1]
            assert machine is not None
            machine.crash(power=True)
            shell.world.call_later(8, machine.start)

        def counted(*arguments: object) -> object:
            calls.append(step)
            if len(calls) == 2:
                shell.world.call_later(0, fail_briefly)
            return original(*arguments)

        monkeypatch.setattr(SimVolumes, step, counted)
        case.request("--in-place")
        case.run()
        case.await_running_with(b"saved")
        assert set(ways_back(shell)) == {b"present"}
