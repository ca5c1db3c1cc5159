"""Rebuilds in which the backups or the new machines are not what the lost cluster had planned for."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from argosy_core.rules.backups import catalog
from argosy_core.rules.figures.board import Board
from argosy_core.rules.figures.values import Disk
from argosy_core.rules.storage.volumes import REPLICATED

from .disaster import PASSWORD, Backups, Site, open_site

CONFIRM = "--old-machines-are-off"
HOOK = "json://127.0.0.1/hook"
OTHER_HOOK = "json://127.0.0.1/other"
_CONTAINER = "[Container]\nImage=r.example/app:1\nNetwork=none\nVolume={0}.data:/data\n[X-Argosy]\nApplication={0}\n"
_POOL = {"monitors": ["10.0.0.1"], "user": "argosy", "value": b"k" * 40, "pool": "pool", "size": 8 << 30}


@pytest.fixture
def backups(tmp_path) -> Backups:
    return Backups(tmp_path)


def _deploy(site: Site, app: str) -> None:
    site.deploy(app, **{"db.container": _CONTAINER.format(app) + "Update=monitor 1s\n"})


def _back_up(site: Site, app: str, repository: str = "") -> None:
    site.shell.ok("app", "backup", app, repository or site.backups.address, "--every", "daily", "--no-block")
    site.shell.ok("unit", "stop", f"backup.{app}.service")
    site.back_up_application(app)


@contextmanager
def _production(backups: Backups, size: int = 1) -> Iterator[Site]:
    """A cluster with the application ``shop``, which is backed up and lost after the block."""
    with open_site("old", backups, size) as old:
        old.ask("secret.set", name="restic-password", value=PASSWORD)
        _deploy(old, "shop")
        _back_up(old, "shop")
        yield old
        old.back_up_cluster("--every", "daily")
        old.save_recovery_key()


def _applications(site: Site) -> list[str]:
    return [row["app"] for row in site.ask("app.list")]


def test_a_repository_that_has_moved_gives_the_applications_too(backups):
    with _production(backups):
        pass
    backups.address = "/mnt/copy"
    with open_site("new", backups) as new:
        output = new.rebuild(CONFIRM)
        assert _applications(new) == ["shop"] and "writes its backups to /mnt/copy, not to /backups" in output
        assert {opened.address for opened in new.opened} == {"/mnt/copy"}
        assert new.shell.ok("cluster", "export").count("repository: /mnt/copy") == 2


def test_the_rebuild_waits_for_the_choice_of_a_backup_and_then_resumes_its_schedule(backups):
    with _production(backups) as old:
        safe = backups.saved[-1][0].id
        old.world.run(2)
        old.back_up_application("shop")
        part, data = backups.saved[-2]
        backups.saved[-2] = replace(part, unsafe="its units could not be paused"), data
    with open_site("new", backups) as new:
        assert "finding a backup of shop" in new.rebuild("--verify", status=1)
        output = new.rebuild(CONFIRM, status=1)
        assert f"--snapshot {safe[:8]}" in output and "the cluster is rebuilt" not in output
        assert "rebuild" in new.problems() and "backup._cluster.timer" not in new.shell.ok("unit", "list")
        new.shell.ok("app", "restore", "shop", backups.address, "--snapshot", safe[:8])
        new.rebuild(CONFIRM)
        assert "backup.shop.timer" in new.shell.ok("unit", "list") and "rebuild" not in new.problems()


def test_an_application_whose_repository_is_lost_too_can_be_skipped(backups):
    with _production(backups) as old:
        _deploy(old, "blog")
        _back_up(old, "blog", "/elsewhere")
    with open_site("new", backups) as new:
        assert "no such application" in new.rebuild(CONFIRM, "--skip", "blgo", status=2)
        output = new.rebuild(CONFIRM, status=1)
        assert "its repository cannot be read" in output and "--skip blog" in output
        output = new.rebuild(CONFIRM, "--skip", "blog")
        assert "the application blog" in output and "the settings of blog" in output
        assert _applications(new) == ["shop"] and "rebuild" not in new.problems()
        assert "backup._cluster.timer" in new.shell.ok("unit", "list")


def test_an_application_that_was_deployed_during_the_hold_does_not_pass_for_restored(backups):
    with _production(backups):
        pass
    with open_site("new", backups) as new:
        new.rebuild()
        _deploy(new, "shop")
        assert "argosy app remove shop" in new.rebuild(CONFIRM, status=1)
        assert "old machines are off" in new.problems()["rebuild"]["reason"]
        new.shell.ok("app", "remove", "shop", "--volumes")
        new.rebuild(CONFIRM)
        assert new.fleet.data["m1"]["shop.data"] == b"rows"


def test_the_confirmation_removes_the_clone_of_an_interrupted_rehearsal(backups):
    with _production(backups):
        pass
    with open_site("new", backups) as new:
        _interrupt_after(new, "app.clone", "--verify")
        manifest = next(snapshot for snapshot, _ in backups.saved if snapshot.volume == catalog.MANIFEST)
        assert _applications(new) == [f"check{manifest.id[:8]}"]
        new.rebuild(CONFIRM)
        assert _applications(new) == ["shop"]


def _interrupt_after(site: Site, verb: str, option: str, **changes) -> None:
    relay = site.shell.relay

    def interrupt(name, args):
        if name != verb:
            return relay(name, args)
        try:
            relay(name, args | changes)
        finally:
            raise KeyboardInterrupt

    site.shell.relay = interrupt
    site.rebuild(option, status=1)
    site.shell.relay = relay


def test_the_shown_settings_have_no_password_and_can_be_given_back(backups, tmp_path):
    backups.address = "rest:https://sam:hunter22@backups.test/"
    with _production(backups):
        pass
    with open_site("new", backups) as new:
        shown = new.rebuild("--show-settings")
        assert "backups.test" in shown and "hunter22" not in shown + new.rebuild("--show-settings", "--json")
        (tmp_path / "settings.yaml").write_text(shown)
        assert "hunter22" not in new.rebuild(CONFIRM, "--settings", tmp_path / "settings.yaml")
        assert "hunter22" in new.ask("unit.cat", unit="backup.shop.service")


def test_a_notification_gets_the_url_that_was_in_use_and_not_an_outdated_secret(backups):
    with _production(backups) as old:
        old.ask("secret.set", name="notify-ops", value=OTHER_HOOK.encode())
        old.ask("notify.add", url=HOOK, name="ops")
    with open_site("new", backups) as new:
        new.rebuild(CONFIRM)
        new.ask("notify.test")
        assert new.hooks[HOOK].messages and not new.hooks[OTHER_HOOK].messages
        assert {row["name"] for row in new.ask("secret.list")} == {"notify-ops", "restic-password"}


def test_edited_settings_can_name_a_secret_of_the_new_cluster(backups, tmp_path):
    with _production(backups) as old:
        old.ask("notify.add", url=HOOK, name="ops")
    with open_site("new", backups) as new:
        new.ask("secret.set", name="pager", value=OTHER_HOOK.encode())
        (tmp_path / "settings.yaml").write_text(new.rebuild("--show-settings").replace("notify-ops", "pager"))
        new.rebuild(CONFIRM, "--settings", tmp_path / "settings.yaml")
        new.ask("notify.test")
        assert new.hooks[OTHER_HOOK].messages and not new.hooks[HOOK].messages
        assert "pager" in new.shell.ok("secret", "list")


def test_a_repeated_rebuild_waits_for_its_storage_and_keeps_a_large_local_volume_out_of_it(backups, monkeypatch):
    with _production(backups, size=3) as old:
        old.ask("network.enable")
        old.ask("storage.enable", size=8 << 30)
        old.ask("storage.configure", sync=True)
        _deploy(old, "blog")
        _back_up(old, "blog")
    sizes = {"shop": {"shop.data": 60 << 30}, "blog": {"blog.data": 1 << 30}}
    monkeypatch.setattr("argosy.cli.rebuild.lost_cluster.SavedApplication.volume_sizes", lambda app: sizes[app.name])
    disk = Disk("/", ("data", "engine"), 200 << 30, 100 << 30, 0.5)
    with open_site("new", backups, size=3) as new, monkeypatch.context() as patch:
        real = Board.machine
        relay = new.shell.relay

        def with_disks(name, args):
            is_examined = name == "cluster.rebuild-examine"
            patch.setattr(Board, "machine", (lambda *_: SimpleNamespace(disks=(disk,))) if is_examined else real)
            return relay(name, args)

        new.shell.relay = with_disks
        _interrupt_after(new, "storage.enable", CONFIRM, within=0.0)
        assert new.ask("storage.status")["state"] == "creating"
        assert "waiting for the replicated storage" in new.rebuild(CONFIRM)
        assert list(new.records(REPLICATED)) == [REPLICATED + b"blog.data"]
        assert new.ask("storage.status")["sync"]


def test_a_rebuild_refuses_the_pool_of_the_old_cluster(backups):
    with _production(backups) as old:
        old.ask("storage.connect", **_POOL)
    with open_site("new", backups) as new:
        new.ask("storage.connect", **_POOL)
        assert "the old cluster's pool" in new.rebuild("--verify", status=1)
        new.ask("storage.disable")
        new.ask("storage.connect", **_POOL | {"pool": "other"})
        assert "is on hold" in new.rebuild()


def test_a_rehearsal_says_that_the_floating_address_would_not_work(backups):
    with _production(backups) as old:
        old.ask("ingress.enable", floating_addresses=["192.0.2.10"])
    with open_site("new", backups) as new:
        assert "floating address:" not in new.rebuild()
        announcer = new.proxies["m1"].announcer
        announcer.error = "keepalived is not installed"
        assert "cannot take over the floating address: m1: keepalived is not installed" in new.rebuild()
        assert announcer.share is None


def test_new_machines_need_the_label_of_the_ingress_and_get_no_old_public_address(backups):
    with _production(backups, size=3) as old:
        old.shell.ok("machine", "metadata", "m1", "public-ipv4=203.0.113.1", "disk=ssd")
        old.shell.ok("ingress", "enable", "--machine", "m3")
    with open_site("new", backups) as new:
        output = new.rebuild(CONFIRM, status=1)
        assert "machine metadata MACHINE argosy-ingress=yes" in output and "nothing was changed" in output
        new.shell.ok("machine", "metadata", "m1", "argosy-ingress=yes")
        assert "public-ipv4=ADDRESS" in new.rebuild(CONFIRM)
        settings = new.shell.ok("cluster", "export")
        assert "disk: ssd" in settings and "203.0.113.1" not in settings


def test_a_wrong_password_or_address_changes_nothing_and_names_the_option(backups):
    with _production(backups):
        pass
    backups.key_file.write_text(backups.key_file.read_text(), encoding="utf-16")  # as PowerShell saves it
    (wrong := backups.folder / "wrong").write_text("guess")
    (right := backups.folder / "right").write_bytes(PASSWORD)
    with open_site("new", backups) as new:
        before = new.records()
        for address, password, cause in ((backups.address, wrong, "wrong password"), ("/typo", right, "/typo")):
            options = "--recovery-key", backups.key_file, "--password-file", password, CONFIRM
            done = new.shell.run("cluster", "rebuild", address, *options)
            assert done.exit_code == 1 and cause in done.output and "--password-file" in done.output
        assert new.records() == before and list(new.fleet.repositories) == [backups.address]
        assert "is on hold" in new.rebuild()
