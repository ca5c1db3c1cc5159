"""A restore gets the newest data or names it, and visitors wait for it."""

from __future__ import annotations

from collections.abc import Iterator
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from actors.operator.verb import unknown_verb
from actors.operator.verbs.backups import app_backup as verbs
from argosy.cli.apps.backups.backup import back_up
from argosy.cli.apps.backups.restore import restore
from argosy.cli.apps.backups.session import PatientSession
from argosy_core.rules.backups import catalog
from argosy_core.rules.backups.changes import CLOCK_S, Changes, first_since
from argosy_core.rules.ingress.pauses import PAUSES, Pause
from argosy_core.rules.ingress.records import ROUTES, RouteRecord
from kernel.ports.backups import Snapshot
from kernel.sim import Faults, World
from transport.errors import RemoteError

from ...files.site import stored, until
from ...ingress.edge import Edge
from ...ports.processes import SimHandle
from ...shell import Shell, in_front_of
from ..shop import arguments, service
from .repository import ADDRESS, Repository

DATA = "/var/lib/data"
DB = service(more="Affinity=machine=a1\nPort=sql\n[Service]\nStateDirectory=data\n")
WEB = "Port=http\nRoute=shop.test,tls=none\nStartAfter=shop-db.service\n"


class Shop(Repository):
    def __init__(self, shell: Shell, patch: pytest.MonkeyPatch) -> None:
        super().__init__(patch)
        self.connect(shell)
        self.deploy("1")
        self.disk = shell.fleet.data["a1"]
        self.disk[DATA] = b"first"

    def deploy(self, version: str) -> None:
        self.shell.ask("app.deploy", arguments({"db": DB, "web": service(version, more=WEB)}))
        self.await_running()

    def await_running(self) -> None:
        until(self.shell, lambda: self.shell.ask("app.status", {"name": "shop"})["state"] == "running")

    def during_upload(self, action, after_s: float = CLOCK_S + 1) -> None:
        def capture(unit_file: str) -> None:
            del self._capture
            self._capture(unit_file)
            self.shell.world.run(after_s)
            action()

        self._capture = capture

    def backups(self) -> list[tuple[int, bytes]]:
        contents = {snapshot.id: data for snapshot, data in self.saved}
        found = catalog.backups_of([snapshot for snapshot, _ in self.saved], "shop")
        return [(one.release, contents[one.volumes[DATA].id]) for one in found]

    def begin_restore(self) -> str:
        result = self.shell.run("app", "restore", "shop", ADDRESS, "--no-block")
        assert result.exit_code == 0, result.output
        return result.output


@pytest.fixture
def shop(monkeypatch) -> Iterator[Shop]:
    run = SimHandle.run

    def run_until_stopped(handle, step, command):
        if step == "start.0" and handle._shim.unit in ("backup.shop.service", "restore.shop.service"):
            handle._shim.start(step, True, 0)
        else:
            run(handle, step, command)

    monkeypatch.setattr(SimHandle, "run", run_until_stopped)
    with World(1, Faults()) as world, in_front_of(Edge(world, monkeypatch, agents=1).fleet) as shell:
        yield Shop(shell, monkeypatch)


@pytest.mark.parametrize(("after_s", "saved"), [(CLOCK_S + 1, (1, b"first")), (0.1, (2, b"migrated"))])
def test_a_capture_belongs_to_the_release_that_was_live_when_it_was_made(shop, after_s, saved):
    def release():
        shop.deploy("2")
        shop.disk[DATA] = b"migrated"

    shop.during_upload(release, after_s)
    shop.back_up()
    assert shop.backups() == [saved]


@pytest.mark.parametrize(("release", "saved"), [("", 1), ("2", 2)])
def test_a_backup_works_through_a_voter_of_the_previous_version(shop, monkeypatch, release, saved):
    ask = PatientSession.try_ask

    def ask_previous(session, verb, *args, **arguments):
        if verb == verbs.CHANGES.name:
            raise RemoteError("bad_request", str(unknown_verb(verb, "0.11.0")))
        return ask(session, verb, *args, **arguments)

    monkeypatch.setattr(PatientSession, "try_ask", ask_previous)
    shop.during_upload(lambda: release and shop.deploy(release))
    shop.back_up()
    assert shop.backups() == [(saved, b"first")]


def test_a_gap_in_the_history_leaves_the_first_change_unknown():
    before, trimmed, renewed = (
        Changes(list(one.items()), {}, False, []) for one in ({1: 10.0}, {1: 10.0, 3: 90.0}, {1: 80.0})
    )
    assert first_since(before, trimmed) == first_since(before, renewed) == 0


def test_a_backup_outlasts_the_beginning_of_a_restore_and_deletes_nothing(shop, monkeypatch):
    shop.back_up()
    shop.disk[DATA] = b"second"
    said = []
    monkeypatch.setattr("argosy.drivers.backup.upkeep.after_backup", lambda *_: pytest.fail("old backups were deleted"))
    shop.during_upload(lambda: said.append(shop.begin_restore()))
    shop.back_up()
    assert "a backup is running" in said[0] and f"{DATA} has a newer safe backup" in said[0]
    assert shop.backups() == [(1, b"first"), (1, b"second")]


def test_a_backup_that_yields_to_a_restore_neither_fails_nor_succeeds(shop):
    shell = shop.shell
    shop.back_up()
    shell.ok("unit", "start", "backup.shop.service", "--no-block")
    shell.world.run(1)
    shop.begin_restore()
    assert back_up(PatientSession(), shop.task(), "backup.shop.service") == 0
    shell.world.run(10)
    assert shell.ask(verbs.TASK.name, {"unit": "backup.shop.service"})["reason"] == verbs.SKIPPED
    assert len(shop.backups()) == 1 and "backup" not in str(shell.ask("troubles", {})["troubles"])


@pytest.mark.parametrize(
    ("is_restored", "outcome"), [(True, "has made no backup (it was skipped"), (False, "has failed (it was stopped)")]
)
def test_the_command_tells_a_skipped_backup_from_a_stopped_one(shop, is_restored, outcome):
    shell = shop.shell
    shop.back_up()

    def stop_at_first_poll(verb, args):
        if verb == verbs.TASK.name:
            shell.relay = shell.ask
            if is_restored:
                shell.ask(verbs.RESTORE.name, {"name": "shop", "repository": ADDRESS})
            shell.ask("unit.stop", {"units": [args["unit"]], "no_block": True})
        return shell.ask(verb, args)

    shell.relay = stop_at_first_poll
    result = shell.run("app", "backup", "shop")
    assert result.exit_code == 1 and outcome in result.output


def test_one_command_starts_the_live_release_on_older_data_and_can_be_undone(shop):
    shell = shop.shell
    shop.back_up()
    shop.deploy("2")
    shop.disk[DATA] = b"today"
    assert "choose one" in shell.run("app", "restore", "shop", "--keep-release", "--data-only").output
    assert "no live release" in shell.run("app", "restore", "blog", ADDRESS, "--keep-release").output
    shop.restore("--keep-release")
    shop.await_running()
    assert shop.disk[DATA] == b"first" and "/bin/serve 2" in shell.ok("unit", "cat", "shop-web")
    shell.ok("app", "rollback", "shop", "--data")
    assert shop.disk[DATA] == b"today" and "/bin/serve 2" in shell.ok("unit", "cat", "shop-web")


@pytest.mark.parametrize("option", ["--yes", "--in-place", "--data-only"])
def test_visitors_are_held_for_as_long_as_the_restore_is_going_to_start_the_application(shop, option):
    shell = shop.shell
    shell.ask("ingress.enable", {})
    shop.back_up()
    shell.ok("app", "restore", "shop", ADDRESS, "--no-block", option)
    refusing = {}

    def relay(verb, args):
        if verb in (verbs.SWITCH.name, verbs.RELEASE.name):
            shell.world.run(2)
            refusing[verb] = [RouteRecord.load(value).is_stopped for value in stored(shell, ROUTES).values()]
        return shell.ask(verb, args)

    shell.relay = relay
    restore(PatientSession(), "shop", ADDRESS)
    shell.world.run(2)
    assert refusing and all(routes == [False] for routes in refusing.values())
    assert [RouteRecord.load(value).is_stopped for value in stored(shell, ROUTES).values()] == [option == "--data-only"]


def test_the_restore_of_a_database_holds_the_routes_that_need_it(shop):
    shell = shop.shell
    shell.ask("ingress.enable", {})
    shop.back_up()
    shell.ok("volume", "restore", DATA, ADDRESS, "--no-block")
    until(shell, lambda: [Pause.load(value).routes for value in stored(shell, PAUSES).values()] == [("shop.test",)])
    until(shell, lambda: not stored(shell, PAUSES))
    shop.await_running()


def test_a_dump_is_named_together_with_a_newer_backup(shop, monkeypatch):
    pieces = {0: b"rows", 4: b""}
    port = SimpleNamespace(open_dump=lambda *_: "session", read_dump=lambda _, offset: pieces[offset])

    async def with_backups(_, work):
        return work(port)

    monkeypatch.setattr("argosy.control.handlers.backup.volume_backups._with_backups", with_backups)
    dump = Snapshot("aaaa", DATA, 86400.0, unsafe="", run="one", dump="shop-db.service")
    files = replace(dump, id="bbbb", time=86401.0, dump="")
    shop.saved += [(dump, b"rows"), (files, b"files")]
    result = shop.shell.run("volume", "dump", DATA, ADDRESS)
    assert "backup aaaa has the dump" in result.stderr and "newer" not in result.stderr
    shop.saved.append((replace(files, id="cccc", time=9e4, run="two"), b"files"))
    result = shop.shell.run("volume", "dump", DATA, ADDRESS)
    assert (result.exit_code, result.stdout) == (0, "rows") and "backup cccc is newer" in result.stderr


@pytest.mark.parametrize("is_verbose", [False, True])
def test_the_lines_of_systemd_need_verbose(shop, is_verbose):
    shell = shop.shell
    shop.back_up()
    own = ["starting shop as release 2", "error: restore.shop.service has failed"]
    others = ["Starting restore.shop.service - Restore...", "restore.shop.service: Deactivated successfully."]

    def relay(verb, args):
        if verb == "unit.logs":
            return {
                "streams": [
                    {
                        "unit": "",
                        "machine": "m1",
                        "source": "",
                        "position": "",
                        "lines": [[1.0, one] for one in own + others],
                    }
                ]
            }
        return {"unit": args["unit"], "state": "done"} if verb == verbs.TASK.name else shell.ask(verb, args)

    shell.relay = relay
    options = ["--verbose"] if is_verbose else []
    said = shell.run("app", "restore", "shop", *options).output.splitlines()
    assert [line for line in said if line in own + others] == (own + others if is_verbose else own)
