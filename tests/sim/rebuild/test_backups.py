"""The cluster's own backup, and which backups a rebuild accepts."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from fleet.cluster.keyring import Keyring
from fleet.rebuild.catalog import CLUSTER_STATE
from fleet.workloads import Ended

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

    monkeypatch.setattr("runners.sim.processes.Ended", lambda step: Ended(step, code=1))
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
