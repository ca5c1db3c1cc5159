"""What a restore in a new cluster brings back, and what it says about the rest."""

from __future__ import annotations

import json
import shlex
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from argosy_core.rules.apps import confinement
from argosy_core.rules.backups.policy import Policy
from argosy_core.rules.unitfile.dialect import marked
from kernel.errors import Failed
from kernel.sim import Faults, World

from .... import docker_compose
from ...shell import in_front_of
from ...storage.volume_site import VolumeSite
from .. import test_reaching
from ..data.test_host_paths import MOUNT, NEW_IMAGE, PATH, VOLUME, Site
from ..shop import container
from .repository import ADDRESS, Repository

DATA = "shop.data"
reachable = test_reaching.shop


class Clusters:
    """Clusters that follow each other, and share a repository and the project's folder."""

    def __init__(self, folder: Path, patch: pytest.MonkeyPatch) -> None:
        self.folder = folder
        self.repository = Repository(patch)

    @contextmanager
    def new(self, has_storage: bool = False) -> Iterator[Site]:
        with World(1, Faults()) as world, pytest.MonkeyPatch.context() as patch:
            stage = VolumeSite(world, is_enabled=has_storage, before=lambda fleet: setattr(fleet, "has_engines", True))
            with in_front_of(stage.fleet) as shell:
                self.repository.connect(shell)
                yield Site(stage, shell, self.folder, patch)


@pytest.fixture
def clusters(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Clusters:
    monkeypatch.setattr("argosy.cli.output.volume_progress.POLL_S", 0)
    monkeypatch.setenv("ARGOSY_COMPOSE", str(docker_compose.program()))
    return Clusters(tmp_path / "shop", monkeypatch)


def advised(output: str) -> list[list[str]]:
    return [
        shlex.split(line.partition("afterwards run: argosy ")[2]) for line in output.splitlines() if "run: " in line
    ]


def test_a_restore_says_beforehand_that_replicated_volumes_become_local(clusters, monkeypatch, caplog) -> None:
    repository = clusters.repository
    with clusters.new(has_storage=True) as old:
        old.write(web="data:/data")
        old.deploy()
        repository.replicated(DATA).data = b"notes"
        repository.back_up()
    with clusters.new() as new:
        with monkeypatch.context() as terminal:
            terminal.setattr(
                "argosy.cli.commands.backups.app.sys", SimpleNamespace(stdin=SimpleNamespace(isatty=lambda: 1))
            )
            terminal.setattr("click.confirm", lambda *_, **__: False)
            declined = new.refused("app", "restore", "shop", ADDRESS, "--no-block")
        assert f"come back as local ones: {DATA}" in declined and "run 'argosy storage enable' before" in declined
        assert not new.shell.units()

        with caplog.at_level("INFO", "argosy.backup"):
            repository.restore()
        before_copying = caplog.text.partition(f"copying {DATA}")[0]
        assert f"run 'argosy storage enable' and 'argosy volume replicate {DATA}'" in before_copying
        new.stage.enable()
        new.convert(DATA)
        assert repository.replicated(DATA).data == b"notes"


@pytest.mark.parametrize("options", [(), ("--data-only",)])
def test_volumes_that_were_converted_by_hand_are_replicated_again(clusters, caplog, options) -> None:
    repository = clusters.repository
    with clusters.new() as old:
        old.write({"data": {"x-argosy": {"storage": "local"}}}, web="data:/data files:/files")
        old.deploy()
        old.data[old.machines()["web"]] |= {DATA: b"notes", "shop.files": b"pictures"}
        old.stage.enable()
        old.convert(DATA)
        old.shell.ok("volume", "replicate", "shop.files", "--shared")
        repository.back_up()
    with clusters.new(has_storage=True) as new:
        assert "local" not in repository.restore(*options) + caplog.text
        assert [new.stage.record(volume).kind for volume in (DATA, "shop.files")] == ["block", "shared"]
        assert repository.replicated(DATA).data == b"notes"


def test_the_commands_that_a_restore_names_resume_the_schedules_with_their_options(clusters) -> None:
    def schedules(site: Site) -> list[object]:
        stored = site.shell.ask("app.rehearsals", {"name": "shop"})["schedules"]
        options = {purpose: schedule | {"since": 0, "due": 0} for purpose, schedule in stored.items()}
        return [options, repository.task(), site.shell.ok("unit", "cat", "backup.shop.timer")]

    repository = clusters.repository
    with clusters.new() as old:
        old.write(web="data:/data")
        old.deploy()
        tests = ("--test", "web", "grep 'a, b' /data/x", "--test", "web", json.dumps(["test", "-s", "a\nb"]))
        old.shell.ok("app", "update", "shop", "--every=Sat,Sun 04:00", "--min-age=72h", "--compare", *tests)
        rules = ("--keep=7", "--keep-daily=14", "--keep-monthly=3", "--check-days=9", "--dump-timeout=90min")
        repository.back_up("--every=Mon,Thu 03:00", "--max-pause=2.5", "--verify=weekly", *rules, *tests)
        before = schedules(old)
    with clusters.new() as new:
        commands = advised(repository.restore())
        assert "--keep 7 --keep-daily 14" in shlex.join(commands[0])
        for command in commands:
            new.shell.ok(*command, "--no-block")
        assert schedules(new) == before
        new.shell.ok("unit", "stop", "backup.shop.service")
        assert advised(repository.restore()) == []


@pytest.mark.parametrize(("options", "expected"), [((), Policy(daily=45)), (("--keep=2",), Policy(2))])
def test_the_first_schedule_after_a_restore_inherits_the_rules_unless_it_has_its_own(clusters, options, expected):
    repository = clusters.repository
    with clusters.new() as old:
        old.write(web="data:/data")
        old.deploy()
        repository.back_up("--keep-daily=45")
    repository.saved = [  # as version 0.5.0 has made them
        (replace(snapshot, tags=tuple(tag for tag in snapshot.tags if "settings" not in tag)), data)
        for snapshot, data in repository.saved
    ]
    with clusters.new() as new:
        assert advised(repository.restore()) == [f"app backup shop {ADDRESS} --every daily --keep-daily 45".split()]
        new.shell.ok("app", "backup", "shop", ADDRESS, "--every=daily", "--no-block", *options)
        assert repository.task().rules == expected


# -- trust ------------------------------------------------------------------------------------------------


def test_read_only_time_zone_files_need_no_trust(clusters, caplog) -> None:
    zones = "/etc/localtime:/etc/localtime:ro /etc/timezone:/etc/timezone:ro /usr/share/zoneinfo/Europe/Rome:/zone:ro"
    with clusters.new() as old:
        old.write(web=f"data:/data {zones}")
        old.deploy()
        clusters.repository.back_up()
    assert "--trust" not in caplog.text
    with clusters.new() as new:
        clusters.repository.restore()
        assert "web" in new.machines() and "/etc/localtime" in new.shell.ok("unit", "cat", "shop-web")


@pytest.mark.parametrize(
    "mounts",
    [
        "/etc/localtime:/etc/localtime",
        "/etc/localtime:/a:ro /etc/localtime:/b",
        "/etc/localtime:/a:ro,U",
        "/etc/localtime:/a:ro /etc/shadow:/b:ro",
        "/etc/localtime.d:/a:ro",
        "/usr/share/zoneinfo/../../../etc:/a:ro",
        "/usr/share/zoneinfo/%H:/a:ro",
        "/usr:/a:ro",
    ],
)
def test_every_other_path_still_needs_trust(mounts: str) -> None:
    def problem(mounts: str, is_restored: bool = True) -> str:
        lines = "".join(f"Volume={mount}\n" for mount in mounts.split())
        text = marked(container("1", f"[Container]\n{lines}"))
        return confinement.problem("shop", "shop-web.service", text, "", (), is_restored)

    assert "only administrators" in problem(mounts)
    assert not problem("/etc/localtime:/a:ro") and problem("/etc/localtime:/a:ro", is_restored=False)


def test_a_backup_says_that_its_restore_will_need_trust(clusters, caplog) -> None:
    reason = "shop-cron.service, shop-web.service: only administrators can give a container the path /proc of its"
    with clusters.new() as old:
        old.write(web="data:/data /proc:/host:ro", cron="/proc:/host:ro")
        old.deploy()
        clusters.repository.back_up()
    assert f"a restore in a new cluster will need --trust ({reason}" in caplog.text
    with clusters.new() as new:
        with pytest.raises(Failed, match=f"{reason}.*add --trust"):
            clusters.repository.restore()
        clusters.repository.restore("--trust")
        assert new.machines().keys() == {"cron", "web"}


# -- what options have stored with the application --------------------------------------------------------


@pytest.mark.parametrize("options", [(), ("--data-only",)])
def test_a_converted_path_stays_a_volume_in_a_new_cluster_that_has_the_directory(clusters, options) -> None:
    repository = clusters.repository
    with clusters.new(has_storage=True) as old:
        old.start()
        old.convert()
        repository.replicated(VOLUME).data = b"newer rows"
        repository.back_up()
    with clusters.new(has_storage=True) as new:
        repository.restore(*options)
        new.write(web={"volumes": [MOUNT], "image": NEW_IMAGE})
        assert f"the volume {VOLUME} is mounted instead of {PATH}" in new.deploy("--verbose")
        assert {VOLUME in source for source in new.mounted} == {True} and new.stored() == b"newer rows"
        assert new.data["m2"][PATH] == b"rows"


def test_no_backup_of_either_time_returns_to_the_directory(clusters, caplog) -> None:
    repository = clusters.repository
    with clusters.new() as site:
        site.start()
        repository.back_up()
        earlier = repository.saved[-1][0].id
        site.convert()
        site.data["m2"][VOLUME] = b"saved rows"
        repository.back_up()
        site.data["m2"][VOLUME] = b"newest rows"

        repository.restore("--snapshot", earlier)
        assert f"the volume {VOLUME} is not in the backup, and stays as it is" in caplog.text
        assert site.data["m2"][VOLUME] == b"newest rows"
        repository.restore()
        assert site.data["m2"][VOLUME] == b"saved rows"
        site.shell.ok("app", "remove", "shop")
        repository.restore("--snapshot", earlier, "--partial")
        assert set(site.mounted) == {VOLUME} and site.machines() == {"web": "m2"}


def test_a_restored_volume_replaces_the_directory_of_a_fresh_deployment(clusters) -> None:
    repository = clusters.repository
    with clusters.new() as old:
        old.start()
        old.convert()
        old.data["m2"][VOLUME] = b"newer rows"
        repository.back_up()
    with clusters.new() as new:
        new.start()
        new.mounted.clear()
        new.fails = True
        with pytest.raises(Failed, match="the data is restored, but release 2 has failed"):
            repository.restore()
        assert set(new.mounted) == {VOLUME}, "the rollback of the failed release must not return to the directory"


def test_stored_routes_and_followed_ports_come_back_and_survive_the_next_deployment(reachable, monkeypatch) -> None:
    shop, repository = reachable, Repository(monkeypatch)
    repository.connect(shop.yard)
    shop.enable_ingress()
    shop.write(web={"ports": ["8080:80"]}, db={"ports": ["5432:5432"]})
    shop.run(0, "deploy", "--route", "web=shop.test,hsts", "--route", "db=tcp:5432")
    routes, published = shop.run(0, "routes", "--json"), shop.published()
    assert [row["is_stored"] for row in json.loads(routes)] == [True, True]
    repository.back_up()
    shop.run(0, "remove")
    assert not shop.published()

    repository.restore()
    assert (shop.run(0, "routes", "--json"), shop.published()) == (routes, published)
    assert "PublishPort" not in shop.yard.ok("unit", "cat", "shop-web") + shop.yard.ok("unit", "cat", "shop-db")
    assert "nothing to change" in shop.run(0, "deploy")


def test_a_restore_names_only_the_id_that_app_backups_lists(clusters, caplog) -> None:
    repository = clusters.repository
    with clusters.new() as old:
        old.write(web="data:/data")
        old.deploy()
        repository.back_up()
    with clusters.new() as new, caplog.at_level("INFO", "argosy.backup"):
        caplog.clear()
        said = repository.restore() + caplog.text
        (listed,) = json.loads(new.shell.ok("app", "backups", "shop", ADDRESS, "--json"))
    assert f"{DATA}: backup {listed['snapshot']} was made by another cluster" in said
    assert listed["volumes"][DATA][:8] not in said
