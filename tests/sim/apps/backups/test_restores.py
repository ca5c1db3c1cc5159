"""The program of ``app restore`` against a simulated cluster, with faults between its steps."""

from __future__ import annotations

import io
from collections.abc import Callable, Iterator
from contextlib import nullcontext
from pathlib import Path
from typing import Any

import msgspec
import pytest
from msgspec.structs import replace

from actors.operator.verb import Verb
from actors.operator.verbs.backups import app_backup as verbs
from argosy.cli.apps.backups.restore import restore
from argosy.cli.apps.backups.session import PatientSession
from argosy.control.call import Right
from argosy.control.table import COMMANDS
from argosy_core.rules.apps.records import Contents, Part
from argosy_core.rules.backups import catalog
from argosy_core.rules.backups.jobs import BackupJob
from argosy_core.rules.backups.manifest import FORMAT, Image, Inventory, Manifest
from argosy_core.rules.backups.tasks import RESUME_S
from argosy_core.rules.files import archive
from argosy_core.rules.files.records import PIECES
from argosy_core.rules.records import VOLUME_OPERATIONS, VolumeOperation
from argosy_core.rules.volumes.operations import RUNNING_MAX
from kernel.errors import ArgosyError, Failed
from kernel.ports.backups import Snapshot
from kernel.ports.protocols import VolumeError

from ...files.site import act_as, give_engine, open_site, stored, until
from ...ports.processes import SimHandle
from ...ports.volumes import SimVolumes
from ...shell import Shell
from ..shop import arguments, container, exit_with, service

REPOSITORY = "/backups"
NAMES = [f"d{number}" for number in range(RUNNING_MAX + 1)]
FILES = {
    "db": service(more=f"Affinity=machine=a1\n[Service]\nStateDirectory={' '.join(NAMES)} d0/inner\n"),
    "web": service(),
}


class Case:
    """An application whose volumes hold ``present``, and a backup in which they hold ``saved``."""

    def __init__(self, shell: Shell, patch: pytest.MonkeyPatch) -> None:
        self.shell = shell
        self._patch = patch
        shell.ask("secret.set", {"name": "restic-password", "value": b"x"})
        patch.setattr("argosy.cli.apps.backups.session.POLL_S", 0)

    def back_up(self, files: dict[str, str]) -> None:
        shell = self.shell
        shell.ask("app.deploy", arguments(files))
        until(shell, lambda: self.state() == "running")
        inventory = msgspec.convert(shell.ask(verbs.INVENTORY.name, {"name": "shop"}), Inventory)
        volumes = inventory.volumes["a1"]
        shell.fleet.data["a1"].update(dict.fromkeys(volumes, b"present"))
        parts = [Snapshot(f"aaa{n}", one, 1.0, unsafe="", series="app-shop") for n, one in enumerate(volumes)]
        tags = tuple(catalog.manifest_tags(1, parts, bool(inventory.omitted)))
        snapshots = [*parts, Snapshot("bbbb", catalog.MANIFEST, 500.0, series="app-shop", tags=tags)]
        shell.fleet.repositories[REPOSITORY] = [(one, b"saved") for one in snapshots]
        self._patch.setattr("argosy.drivers.backup.repository.snapshots", lambda: snapshots)
        self.inventory = inventory
        self.rewrite()

    def rewrite(
        self, values: dict[str, bytes] | None = None, archives: dict[str, bytes] | None = None, **changes: Any
    ) -> None:
        """Replace the manifest, as anyone with the repository's password can."""
        manifest = Manifest(FORMAT, "", replace(self.inventory, **changes), archives or {}, values or {}).dump()
        self._patch.setattr(
            "argosy.drivers.backup.repository.opened_dump", lambda _: nullcontext(io.BytesIO(manifest).read)
        )

    def request(self, *options: str) -> str:
        self.shell.run("unit", "stop", "restore.shop")
        result = self.shell.run("app", "restore", "shop", REPOSITORY, "--no-block", *options)
        assert result.exit_code == 0, result.output
        return result.output

    def run(self) -> None:
        restore(PatientSession(), "shop", REPOSITORY)

    def before(self, verb: Verb[..., Any], fault: Callable[[], object]) -> None:
        def relay(name: str, args: dict[str, Any]) -> Any:
            if name == verb.name:
                self.shell.relay = self.shell.ask
                fault()
            return self.shell.ask(name, args)

        self.shell.relay = relay

    def state(self) -> str:
        return str(self.shell.ask("app.status", {"name": "shop"})["state"])

    def await_running_with(self, data: bytes, machine: str = "a1") -> None:
        def found() -> set[bytes]:
            return {one for name, one in self.shell.fleet.data[machine].items() if not name.endswith((":old", ":from"))}

        until(self.shell, lambda: (self.state(), found()) == ("running", {data}))


@pytest.fixture
def case(monkeypatch: pytest.MonkeyPatch) -> Iterator[Case]:
    with open_site() as shell:
        yield Case(shell, monkeypatch)


def interrupt() -> None:
    raise KeyboardInterrupt


def test_services_run_on_their_data_until_all_volumes_are_staged(case: Case) -> None:
    case.back_up(FILES)
    seen = []
    data = case.shell.fleet.data["a1"]
    case.before(verbs.STOP, lambda: seen.append((case.state(), sorted(data.values()))))
    case.request()
    case.run()
    assert seen == [("running", [b"present"] * len(NAMES) + [b"saved"] * len(NAMES))]
    case.await_running_with(b"saved")


def test_the_stopped_services_do_not_wait_for_the_leader_to_notice_the_switch(case: Case, monkeypatch) -> None:
    monkeypatch.setattr("actors.leader.volumes.volume_operations.RETRY_S", 20.0)
    case.back_up(FILES)
    world = case.shell.world
    switched_at = []
    case.before(verbs.SWITCH, lambda: switched_at.append(world.now))
    case.request()
    case.run()
    assert world.now - switched_at[0] < 5
    case.await_running_with(b"saved")


def test_a_removal_does_not_wait_for_the_data_that_a_restore_has_kept(case: Case) -> None:
    give_engine(case.shell, case.shell.fleet.machines[1])
    mounts = "".join(f"Volume=shop.{name}:/{name}\n" for name in NAMES)
    case.back_up({"db": container("1", f"[Container]\n{mounts}")})
    case.request()
    case.run()
    began = case.shell.world.now
    case.shell.ok("app", "remove", "shop", "--volumes", "--yes")
    assert case.shell.world.now - began < 3
    operations = map(VolumeOperation.load, stored(case.shell, VOLUME_OPERATIONS).values())
    assert [(operation.kept_until, operation.leftovers) for operation in operations] == [(0, ())] * len(NAMES)
    assert not case.shell.fleet.data["a1"]


def test_a_service_without_volumes_loses_its_container_only_at_the_switch(
    case: Case, monkeypatch: pytest.MonkeyPatch
) -> None:
    discarded: list[str] = []
    monkeypatch.setattr(SimHandle, "discard_container", lambda handle: discarded.append(handle._unit))
    give_engine(case.shell, case.shell.fleet.machines[1])
    case.back_up(FILES | {"web": container("1", "[Container]\nPidsLimit=100\n")})
    case.before(verbs.SWITCH, lambda: discarded.append("the switch"))
    case.request()
    case.run()
    assert discarded == ["the switch", "shop-web.service"]


@pytest.mark.parametrize("is_removed", [False, True])
def test_a_restore_outwaits_an_engine_that_restarts_after_the_download(case: Case, is_removed: bool) -> None:
    shell = case.shell
    agent = shell.fleet.machines[1]
    give_engine(shell, agent)
    case.back_up({"db": container("1", "[Container]\nVolume=shop.data:/data\n")})
    if is_removed:
        shell.ok("app", "remove", "shop", "--volumes", "--yes")
    checks = []

    def relay(name: str, args: dict[str, Any]) -> Any:
        if name == verbs.CHECK.name:
            checks.append(b"saved" in shell.fleet.data["a1"].values())
            if len(checks) == 2:
                agent.place.has_engine = False
                shell.world.call_later(25, lambda: setattr(agent.place, "has_engine", True))
            shell.world.run(6)
        return shell.ask(name, args)

    case.request()
    shell.relay = relay
    case.run()
    assert checks[:2] == [False, True] and (len(checks) > 2) == is_removed
    case.await_running_with(b"saved")


def test_a_mistaken_restore_is_undone_with_the_release_that_it_has_replaced(case: Case, caplog) -> None:
    case.back_up(FILES)
    case.shell.ask("app.deploy", arguments(FILES | {"web": service("2")}))
    case.await_running_with(b"present")
    case.request()
    with caplog.at_level("INFO", "argosy.backup"):
        case.run()
    assert "'argosy app rollback shop --data --before 3' undoes" in caplog.text
    case.await_running_with(b"saved")
    case.shell.ok("unit", "stop", "restore.shop")
    case.shell.ok("app", "rollback", "shop", "--data")
    case.await_running_with(b"present")
    assert "/bin/serve 2" in case.shell.ok("unit", "cat", "shop-web")


def test_a_restore_encrypts_the_shipped_files(case: Case) -> None:
    shell = case.shell
    data = b"a private file"
    case.back_up(FILES)
    version = f"shop/{archive.digest_of(len(data), [archive.hash_of(data)])}"
    case.rewrite(archives={version: data}, files=[version])
    case.request()
    case.run()
    assert [data in piece for piece in stored(shell, PIECES).values()] == [False]


def test_the_backup_before_a_release_is_the_way_back_for_local_volumes(case: Case) -> None:
    case.back_up(FILES)
    case.shell.ok("app", "backup", "shop", REPOSITORY, "--no-block")
    case.shell.ask("app.deploy", arguments(FILES | {"web": service("2")}) | {"backed_up": "bbbb"})
    case.await_running_with(b"present")
    result = case.shell.run("app", "rollback", "shop", "--data")
    assert result.exit_code == 0 and "with the data from backup bbbb" in result.output, result.output
    assert "this will stop shop" in result.output and "is stopped" not in result.output
    case.await_running_with(b"saved")


def test_a_data_rollback_ignores_the_repository_of_a_volume_named_data(case: Case, tmp_path: Path) -> None:
    case.back_up(FILES)
    case.shell.ok("app", "backup", "shop", REPOSITORY, "--no-block")
    volume_backup = tmp_path / "backup-shop.data.service"
    volume_backup.write_text(BackupJob(("shop.data",), "/elsewhere").unit())
    case.shell.ok("unit", "submit", volume_backup)
    case.shell.ask("app.deploy", arguments(FILES | {"web": service("2")}) | {"backed_up": "bbbb"})
    case.await_running_with(b"present")
    case.shell.ok("app", "rollback", "shop", "--data")
    case.await_running_with(b"saved")


def test_during_an_upgrade_the_client_deploys_only_after_a_new_backup(case: Case, tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr("argosy.cli.commands.apps.app.why_off", lambda *_: "a voter has the earlier version")
    shell = case.shell
    outcome = "failed"
    case.back_up(FILES)
    for name, text in (FILES | {"web": service("2")}).items():
        (tmp_path / f"{name}.service").write_text(text.replace("Application=shop\n", ""))
    deploy = ("app", "deploy", tmp_path, "--name=shop", "--backup")
    assert "--backup needs the repository of an earlier" in shell.run(*deploy).output
    shell.ok("app", "backup", "shop", REPOSITORY, "--no-block")
    saved = shell.fleet.repositories[REPOSITORY]
    shell.fleet.repositories[REPOSITORY] = []

    def relay(name: str, args: dict[str, Any]) -> Any:
        """Stands in for the backup's service, which the simulator does not execute."""
        if name != verbs.TASK.name:
            return shell.ask(name, args)
        if outcome == "done":
            shell.fleet.repositories[REPOSITORY] = [(replace(one, is_own=True), data) for one, data in saved]
        return shell.ask(name, args) | {"state": outcome}

    shell.relay = relay
    result = shell.run(*deploy)
    assert result.exit_code == 1 and "has made no backup" in result.output, result.output
    assert "/bin/serve 1" in shell.ok("unit", "cat", "shop-web")
    outcome = "done"
    shell.ok(*deploy)
    assert "/bin/serve 2" in shell.ok("unit", "cat", "shop-web")
    result = shell.run("app", "rollback", "shop", "--data")
    assert result.exit_code == 0 and "with the data from backup bbbb" in result.output, result.output
    case.await_running_with(b"saved")


def test_a_restore_that_has_succeeded_is_no_problem_after_a_reboot(case: Case) -> None:
    def end_the_service(status: int) -> None:
        case.shell.world.run(20)
        shim = machine.place.shims.get("restore.shop.service")
        if shim is not None and shim.main is not None:
            exit_with(status, shim, shim.main)
        case.shell.world.run(5)

    machine = case.shell.fleet.machines[0]
    case.back_up(FILES)
    case.request()
    case.run()
    end_the_service(0)
    assert case.shell.ask(verbs.TASK.name, {"unit": "restore.shop.service"})["state"] == "done"
    machine.crash(power=True)
    machine.start()
    end_the_service(1)  # as the program does without a request
    assert case.shell.ask("troubles", {})["troubles"] == []


def test_services_start_again_if_a_volume_drops_out_while_they_stop(case: Case) -> None:
    case.back_up(FILES)
    case.before(verbs.SWITCH, lambda: case.shell.ask("volume.cancel", {"volume": "/var/lib/d3"}))
    case.request()
    with pytest.raises(Failed, match="d3 is no longer ready"):
        case.run()
    case.await_running_with(b"present")


def test_no_service_starts_on_half_of_a_backup(case: Case, monkeypatch: pytest.MonkeyPatch) -> None:
    switch = SimVolumes.switch

    def failing(volumes: SimVolumes, volume: str, *more: Any) -> None:
        if volume.endswith("d2"):
            raise VolumeError("Input/output error")
        switch(volumes, volume, *more)

    case.back_up(FILES)
    monkeypatch.setattr(SimVolumes, "switch", failing)
    case.request()
    with pytest.raises(Failed, match="stays stopped"):
        case.run()
    case.shell.world.run(10)
    assert case.state() == "stopped"
    monkeypatch.setattr(SimVolumes, "switch", switch)
    case.request()
    case.run()
    case.await_running_with(b"saved")


def fail_switch_of(case: Case, names: list[str]) -> None:
    """Run a restore in which these volumes cannot be switched."""
    switch = SimVolumes.switch

    def failing(volumes: SimVolumes, volume: str, *more: Any) -> None:
        if volume.endswith(tuple(names)):
            raise VolumeError("Input/output error")
        switch(volumes, volume, *more)

    case.request()
    with pytest.MonkeyPatch.context() as patch, pytest.raises(Failed, match="stays stopped"):
        patch.setattr(SimVolumes, "switch", failing)
        case.run()
    case.shell.ok("unit", "stop", "restore.shop")


@pytest.mark.parametrize("way_out", ["restore", "data-only", "remove"])
def test_mixed_data_is_neither_deployed_nor_started(case: Case, way_out: str) -> None:
    shell = case.shell
    changed = arguments(FILES | {"web": service("2")})
    case.back_up(FILES)
    fail_switch_of(case, ["d2"])
    with pytest.raises(Exception, match="do not fit each other. Repeat 'argosy app restore shop'"):
        shell.ask("app.deploy", changed)
    assert "do not fit each other" in shell.run("app", "start", "shop").output
    assert "argosy app restore shop" in [trouble["fix"] for trouble in shell.ask("troubles", {})["troubles"]]

    if way_out == "remove":
        shell.ok("app", "remove", "shop", "--yes")
    else:
        case.request(*(["--data-only"] if way_out == "data-only" else []))
        case.run()
        shell.ok("unit", "stop", "restore.shop")
    shell.ask("app.deploy", changed)
    until(shell, lambda: case.state() == "running")
    if way_out == "restore":
        shell.ok("app", "rollback", "shop", "--data", "--before", "2")
        case.await_running_with(b"present")


def end_service_after_switch(case: Case, is_killed: bool) -> None:
    """Stop the service just after it has let the switch begin.  One that is killed sends no further command."""
    asked: list[str] = []

    def relay(name: str, args: dict[str, Any]) -> Any:
        if asked[-1:] == [verbs.SWITCH.name]:
            if not is_killed:
                case.shell.relay = case.shell.ask
            raise KeyboardInterrupt
        asked.append(name)
        return case.shell.ask(name, args)

    case.request()
    case.shell.relay = relay
    with pytest.raises(KeyboardInterrupt):
        case.run()
    case.shell.relay = case.shell.ask
    case.shell.ok("unit", "stop", "restore.shop")
    case.shell.world.run(30)


@pytest.mark.parametrize("was_mixed", [False, True])
def test_a_canceled_restore_whose_volumes_all_arrive_leaves_no_mark(case: Case, was_mixed: bool) -> None:
    case.back_up(FILES)
    if was_mixed:
        fail_switch_of(case, ["d2"])
    end_service_after_switch(case, is_killed=False)
    case.shell.ok("app", "start", "shop")
    case.await_running_with(b"saved")


def test_mixed_data_is_marked_although_the_service_was_killed(case: Case, monkeypatch: pytest.MonkeyPatch) -> None:
    switch = SimVolumes.switch

    def failing(volumes: SimVolumes, volume: str, *more: Any) -> None:
        if volume.endswith("d2"):
            raise VolumeError("Input/output error")
        switch(volumes, volume, *more)

    case.back_up(FILES)
    monkeypatch.setattr(SimVolumes, "switch", failing)
    end_service_after_switch(case, is_killed=True)
    assert "do not fit each other" in case.shell.run("app", "start", "shop").output


def test_a_restore_that_switches_no_volume_leaves_no_mixed_data(case: Case) -> None:
    case.back_up(FILES)
    fail_switch_of(case, NAMES)
    case.shell.ok("app", "start", "shop")
    case.await_running_with(b"present")


@pytest.mark.parametrize("verb", [verbs.STOP, verbs.SWITCH, verbs.RELEASE], ids=lambda verb: verb.name)
def test_an_interrupted_restore_is_resumed(case: Case, verb: Verb[..., Any]) -> None:
    case.back_up(FILES)
    case.before(verb, interrupt)
    case.request()
    with pytest.raises(KeyboardInterrupt):
        case.run()
    case.run()
    case.await_running_with(b"saved")


def test_a_run_that_comes_late_or_twice_replaces_no_data(case: Case) -> None:
    case.back_up(FILES)
    case.request()
    case.shell.fleet.machines[0].offset += RESUME_S + 1
    with pytest.raises(Failed, match="not resumed"):
        case.run()
    case.request()
    case.before(verbs.END, lambda: case.before(verbs.END, interrupt))
    with pytest.raises(KeyboardInterrupt):
        case.run()
    case.await_running_with(b"saved")
    data = case.shell.fleet.data["a1"]
    data.update(dict.fromkeys(data, b"newer"))
    case.run()
    case.run()  # Its machine was lost after the request was deleted, and before it had reported the success.
    case.await_running_with(b"newer")


def test_a_repeated_run_does_not_report_the_success_of_an_earlier_restore(case: Case) -> None:
    case.back_up(FILES)
    case.request()
    case.run()
    case.request()
    case.shell.ask(verbs.END.name, {"name": "shop"})
    with pytest.raises(Failed, match="is over"):
        case.run()


def test_a_resumed_restore_that_fails_admits_that_data_was_replaced(case: Case) -> None:
    def refuse() -> None:
        raise Failed("the check has failed")

    case.back_up(FILES)
    case.request()
    case.before(verbs.RELEASE, interrupt)
    with pytest.raises(KeyboardInterrupt):
        case.run()
    assert b"saved" in case.shell.fleet.data["a1"].values()
    case.before(verbs.CHECK, refuse)
    with pytest.raises(Failed, match="the check has failed; shop stays stopped, with data of the backup"):
        case.run()


def test_the_volumes_of_a_lost_machine_are_restored_together_on_another(case: Case) -> None:
    case.back_up(FILES)
    case.shell.fleet.machines[1].crash(power=True)
    case.shell.world.run(20)
    assert "which is lost" in case.shell.run("app", "backup", "shop", REPOSITORY).output
    case.request()
    case.run()
    case.await_running_with(b"saved", "m1")


def test_foreign_and_missing_data_need_the_operators_word(case: Case) -> None:
    shell = case.shell
    give_engine(shell, shell.fleet.machines[1])
    mounts = "WithVolumes=shop.path-srv\n[Container]\nVolume=external:/a\nVolume=/srv:/b\n"
    case.back_up({"db": container("1", mounts)})
    shell.ok("app", "remove", "shop")
    shell.ok("volume", "forget", "shop.path-srv")
    options: list[str] = []
    for option in ("--trust", "--overwrite", "--partial", "--machine=a1"):
        case.request(*options)
        with pytest.raises(Failed, match=f"{option.partition('=')[0]}.*no data was replaced"):
            case.run()
        options.append(option)
    case.request(*options)
    case.run()
    case.await_running_with(b"saved")


def test_a_volume_is_backed_up_once_its_timer_has_created_it(case: Case) -> None:
    def volumes() -> list[str]:
        return list(case.shell.ask(verbs.INVENTORY.name, {"name": "shop"})["volumes"]["a1"])

    timed = {"report": service(more="[Service]\nStateDirectory=pdf\n"), "report.timer": "[Timer]\nOnCalendar=yearly\n"}
    case.back_up({"db": FILES["db"] + "[X-Argosy]\nWithVolumes=/var/lib/pdf\n", **timed})
    assert "/var/lib/pdf" not in volumes()
    case.shell.fleet.data["a1"]["/var/lib/pdf"] = b"a report"
    assert "/var/lib/pdf" in volumes()


def test_a_backup_to_another_repository_leaves_the_schedule_alone(case: Case) -> None:
    case.back_up(FILES)
    for options in ((REPOSITORY, "--every=daily", "--keep=365"), ("/elsewhere", "--keep=1"), ()):
        case.shell.ok("app", "backup", "shop", "--no-block", *options)
    assert {f"Environment=RESTIC_REPOSITORY={REPOSITORY}", "--keep=365"} <= {
        *case.shell.ok("unit", "cat", "backup.shop").split()
    }
    assert "/elsewhere" in case.shell.ok("unit", "cat", "backup.shop.extra")


def test_only_administrators_back_up_and_none_reads_a_secret_from_afar(case: Case) -> None:
    own = [verb.name for verb in vars(verbs).values() if isinstance(verb, Verb)]
    assert {COMMANDS[name].right for name in own} == {Right.ADMINISTER}
    act_as(case.shell, role="operator", applications=["shop"])
    for verb in ("backup", "backups", "restore"):
        assert "administrator" in case.shell.run("app", verb, "shop", REPOSITORY).output
    act_as(case.shell, role="administrator")
    for secret_verb in (verbs.READ_SECRET, verbs.PUT_SECRET):
        with pytest.raises(ArgosyError, match="cannot be read back"):
            case.shell.relay(secret_verb.name, {"name": "restic-password", "value": b"x"})


def test_each_read_of_a_secret_is_audited(case: Case) -> None:
    shell = case.shell
    assert shell.ask(verbs.READ_SECRET.name, {"name": "restic-password"}) == b"x"
    last = shell.ask("access.log", {})["rows"][-1]
    assert (last["verb"], last["about"]) == (verbs.READ_SECRET.name, "name restic-password")


def test_the_command_says_what_a_restore_loses(case: Case) -> None:
    case.back_up({"db": FILES["db"] + "[X-Argosy]\nOnPartition=keep\n"})
    output = case.request()
    assert "/var/lib/d0 on a1" in output
    assert "the present data is kept for 7 days" in output
    assert "as of Jan 01 00:00:01" in output, "the time of its oldest data"
    assert "argosy app backup shop /backups --every daily" in output
    assert "cut off" not in output
    case.shell.ok("unit", "stop", "restore.shop")
    case.shell.ok("app", "backup", "shop", REPOSITORY, "--every=daily", "--no-block")
    case.shell.fleet.machines[1].crash(power=True)
    case.shell.world.run(20)
    output = case.request()
    assert output.count("if a1 is only cut off, shop-db.service still runs there") == 1
    assert "--every" not in output


def test_a_backup_that_leaves_data_out_does_not_look_complete(case: Case) -> None:
    shell = case.shell
    give_engine(shell, shell.fleet.machines[1])
    case.back_up({"db": container("1", "[Container]\nVolume=shop.rows:/a\nVolume=/srv:/b\n")})
    shell.ok("app", "backup", "shop", REPOSITORY, "--every=daily", "--no-block")
    assert {"partial", "safe"} & {*shell.ok("app", "backups", "shop").split()} == {"partial"}
    assert "'app backup' leaves out /srv" in shell.run("doctor").output
    assert "it is partial" in case.request()


def test_machines_with_a_repository_each_at_one_path_are_refused(case: Case, monkeypatch: pytest.MonkeyPatch) -> None:
    case.back_up(FILES)
    monkeypatch.setattr(SimVolumes, "snapshots", lambda self, *_, **__: [Snapshot(f"{id(self):x}", "rows", 1.0)])
    output = case.shell.run("app", "backup", "shop", REPOSITORY, "--no-block").output
    assert "m1 and a1 see different repositories" in output


def _release(unit: str, text: str) -> dict[str, Contents]:
    return {"contents": Contents({unit: Part(text, "", (unit,))})}


def test_a_changed_manifest_reaches_nothing_outside_its_application(case: Case) -> None:
    give_engine(case.shell, case.shell.fleet.machines[1])
    case.back_up(FILES)
    changes: dict[str, dict[str, Any]] = {
        "must be named shop-NAME": _release("other.service", service()),
        "on the machine itself.*--trust": _release("shop-web.service", service("2")),
        "the path /etc.*--trust": _release("shop-x.service", container("1", "[Container]\nVolume=/etc:/a\n")),
        "the secret bank.key.*--trust": _release("shop-x.service", container("1", "[Container]\nSecret=bank.key\n")),
        "the secret bank.pin.*--trust": {"secrets": ["bank.pin"], "values": {"bank.pin": b"1"}},
        "does not match": {"values": {"bank.pin": b"1"}},
        "does not match its": {"volumes": {"a1": ["/var/lib/other"]}},
    }
    for refusal, change in changes.items():
        case.rewrite(**change)
        case.request()
        with pytest.raises(Failed, match=refusal):
            case.run()
    for change in ({"volumes": {"a1": ["other"]}}, {"images": [Image("sha256:" + "0" * 64, "other:1", "", [])]}):
        case.request()
        with pytest.raises(Failed, match=r"other.*--trust"):
            PatientSession().call(verbs.CHECK("shop", replace(case.inventory, **change)))
    case.await_running_with(b"present")


def test_a_restored_release_follows_from_its_files_alone(case: Case) -> None:
    case.back_up(FILES)
    parts = case.inventory.contents.parts
    web = replace(parts["shop-web.service"], units=("other.service",))
    case.rewrite(contents=Contents({**parts, "shop-web.service": web}))
    case.request()
    case.run()
    assert case.shell.ask(verbs.TASK.name, {"unit": "other.service"})["reason"] == "it was destroyed"
    case.await_running_with(b"saved")
