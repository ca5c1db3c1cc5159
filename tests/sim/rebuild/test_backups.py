"""The cluster's own backup, and which backups a rebuild accepts."""

from __future__ import annotations

from collections.abc import Iterator

import pytest
from msgspec.structs import replace

from argosy_core.rules.cluster.keyring import Keyring
from argosy_core.rules.rebuild.catalog import CLUSTER_STATE
from argosy_core.rules.workloads import Ended

from ..files.site import act_as, until
from .disaster import CLUSTER_UNIT, PASSWORD, REPOSITORY, Backups, Site, open_site

CONFIRM = "--old-machines-are-off"


@pytest.fixture
def backups(tmp_path) -> Backups:
    return Backups(tmp_path)


@pytest.fixture
def site(backups) -> Iterator[Site]:
    with open_site("old", backups) as made:
        made.ask("secret.set", name="restic-password", value=PASSWORD)
        yield made


def test_the_doctor_names_a_missing_schedule_an_unsaved_key_and_a_failure(site, monkeypatch):
    assert "not enabled: private-network, notifications, cluster backup" in site.shell.run("doctor").output
    assert "secret recovery-key" in site.back_up_cluster("--every", "daily", "--keep-daily", "14").output
    assert "cluster backup" not in site.shell.run("doctor").output and "recovery-key" in site.problems()
    site.save_recovery_key()
    assert "recovery-key" not in site.problems() and "warning" not in site.back_up_cluster().output
    assert "argosy-policy=keep:30+daily:14" in site.backups.saved[-1][0].tags
    assert "does not open later" in site.shell.run("secret", "rotate").output
    assert "rotated" in site.problems()["recovery-key"]["reason"]

    monkeypatch.setattr("tests.sim.ports.processes.Ended", lambda step: Ended(step, code=1))
    site.ask("unit.start", units=[CLUSTER_UNIT], no_block=True)
    site.ask("notify.add", url="json://127.0.0.1/hook")
    until(site.shell, lambda: site.hooks["json://127.0.0.1/hook"].messages, 120)
    assert "the backup of the cluster has failed" in site.hooks["json://127.0.0.1/hook"].messages[0].body
    assert "the backup of the cluster has failed" in site.shell.run("doctor").output


def test_the_repository_has_nothing_that_its_password_could_read(site):
    site.ask("kv.put", key="/config", value="x" * 5000)
    site.back_up_cluster()
    site.save_recovery_key()
    ((snapshot, content),) = site.backups.saved
    assert snapshot.volume == CLUSTER_STATE and snapshot.id[:8] in site.shell.ok("cluster", "backups")
    (key,) = Keyring(site.backups.key_file.read_text()).keys.values()
    assert not any(text in content for text in (b"/config", b"_argosy", key, key.hex().encode()))
    act_as(site.shell, role="administrator")
    with pytest.raises(Exception, match="Unix socket"):
        site.shell.relay("cluster.backup-key", {})


def test_wrong_options_create_no_repository_and_move_no_schedule(site):
    assert "name the repository" in site.shell.run("cluster", "backup").output
    assert site.shell.run("cluster", "backup", "/other", "--every", "sometimes").exit_code
    site.back_up_cluster("--every", "daily")
    assert "add --every" in site.shell.run("cluster", "backup", "/other").output
    assert list(site.fleet.repositories) == [REPOSITORY]


def test_a_rebuild_refuses_a_cluster_that_is_in_use(site):
    site.back_up_cluster()
    site.save_recovery_key()
    assert "this cluster is in use" in site.rebuild(CONFIRM, status=1)
    site.ask("unit.destroy", units=[CLUSTER_UNIT])
    assert "has made that backup itself" in site.rebuild(CONFIRM, status=1)
    assert not site.records(b"/_argosy/rebuild")


def test_only_an_authentic_backup_is_used_and_an_older_one_only_on_request(backups):
    with open_site("old", backups) as old:
        old.ask("secret.set", name="restic-password", value=PASSWORD)
        old.ask("kv.put", key="/config", value="first")
        old.back_up_cluster()
        old.save_recovery_key()
        old.ask("secret.rotate")
        old.back_up_cluster()
    (first, content), rotated = backups.saved
    with open_site("new", backups) as new:
        before = new.records()
        refusal = new.rebuild(status=1)
        assert "secret rotate" in refusal and f"--snapshot {first.id[:8]}" in refusal
        later = replace(first, id="f" * 32, time=rotated[0].time + 60)
        for forged, reason in (
            (content, "relabeled copy"),
            (content[:-1] + bytes([content[-1] ^ 1]), "fails authentication"),
            (content.replace(str(first.time).encode(), str(later.time).encode()), "fails authentication"),
            (b"\xff" * 9000, "not a backup of a cluster"),
        ):
            backups.saved[1] = later, forged
            assert reason in new.rebuild(CONFIRM, status=1)
        backups.saved[1] = replace(rotated[0], cluster="staging"), rotated[1]
        own = backups.key_file.read_text()
        backups.key_file.write_text(f"{'0' * 16} {'0' * 64}\n")
        assert "opens no backup" in new.rebuild(status=1)
        backups.key_file.write_text("")
        assert "has no key" in new.rebuild(status=2)
        assert new.records() == before
        backups.key_file.write_text(own)
        new.rebuild(CONFIRM)
        assert new.records(b"/config") == {b"/config": b"first"}


@pytest.mark.parametrize(
    ("command", "owner"), [(("cluster", "backup"), "_cluster"), (("app", "backup", "shop"), "shop")]
)
def test_a_schedule_is_ended_and_its_settings_stay(site, command, owner):
    site.deploy("shop", **{"web.service": "[Service]\nExecStart=/bin/web\n[X-Argosy]\nApplication=shop\n"})
    site.shell.run(*command, REPOSITORY, "--every", "daily", "--no-block")

    def units():
        return {key.rpartition(b"/")[2].decode() for key in site.records(b"/_argosy/units/backup.")}

    assert units() == {f"backup.{owner}.service", f"backup.{owner}.timer"}
    assert site.shell.run(*command, "--every", "never", "--keep", "1").exit_code == 2
    for no_name in ("_cluster", "{shop,blog}"):
        assert site.shell.run("app", "backup", no_name, "--every", "never").exit_code == 2
    assert "no longer backed up" in site.shell.ok(*command, "--every", "never")
    assert units() == {f"backup.{owner}.service"}
    assert "has no scheduled backups" in site.shell.run(*command, "--every", "never").output


def test_one_command_ends_backups_and_their_verification(site):
    site.deploy("shop", **{"web.service": "[Service]\nExecStart=/bin/web\n[X-Argosy]\nApplication=shop\n"})
    site.shell.run("app", "backup", "shop", REPOSITORY, "--every", "daily", "--verify", "weekly", "--no-block")
    ended = site.shell.run("app", "backup", "shop", "--every", "never", "--verify", "never")
    assert ended.exit_code == 0
    assert "verification of the backups of shop: off" in ended.output
    assert not site.records(b"/_argosy/units/backup.shop.timer")
