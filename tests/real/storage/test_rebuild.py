"""The disaster is rehearsed beside the running cluster, and then it happens.  The commands are those of the guide."""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from ... import restic
from ...outside.recipients import Webhook, webhook
from ...waiting import wait_until
from .. import s3
from ..hosts import Hosts
from ..network.site import Site
from .album import argosy
from .disaster import FLOATING_ADDRESS, Production, mount_of, new_machines, production
from .site import await_storage, missing

_MISSING = missing() or ("" if shutil.which("restic") else "as root: apt-get install restic")
pytestmark = pytest.mark.skipif(bool(_MISSING), reason=_MISSING)

Story = tuple[Production, Site, Webhook]


@pytest.fixture(scope="module")
def story(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Story]:
    """Production with its backups, a new cluster beside it, and the target of production's notifications."""
    with ExitStack() as stack:
        old = stack.enter_context(production(tmp_path_factory.mktemp("rebuild"), "4G"))
        with old.site.as_operator():
            hook = stack.enter_context(webhook(host=old.site.client.address))
        old.site.ok("notify", "add", hook.url, "--name", "ops")
        old.site.ok("access", "grant", "ci", "--role", "operator", "--app", "wiki")
        old.deploy("wiki")
        old.deploy("shop")
        old.back_up_applications("--keep-daily", "14")
        old.site.ok("app", "backup", "wiki", "--verify", "2099-01-01")
        print(old.back_up_cluster())
        new = stack.enter_context(new_machines(old))
        new.found(3)
        yield old, new, hook


def _files(repository: Path) -> dict[Path, int]:
    """A lock that came and went would have changed the time of its directory."""
    return {path: path.stat().st_mtime_ns for path in repository.rglob("*")}


def test_a_copy_beside_the_running_cluster_proves_the_backups_and_touches_nothing(story: Story) -> None:
    old, new, _ = story
    targets = [machine.address for machine in (*old.site.machines.values(), old.site.client)]
    for machine in new.machines.values():
        machine.ok("iptables", "-t", "raw", "-N", "production")
        machine.ok("iptables", "-t", "raw", "-A", "production", "-j", "RETURN")
        for address in (*targets, FLOATING_ADDRESS):
            machine.ok("iptables", "-t", "raw", "-A", "OUTPUT", "-d", address, "-j", "production")
    before = _files(old.repository)

    output = old.follow_guide(new, "cluster rebuild", "--verify")
    print(output)
    assert all(f"the backup of {name} starts in a sealed clone" in output for name in old.applications)
    assert "--old-machines-are-off" in argosy(new, "app", "backup", "wiki", str(old.repository), status=1)
    assert _files(old.repository) == before
    for machine in new.machines.values():
        assert "-c 0 0" in machine.ok("iptables", "-t", "raw", "-v", "-S", "production"), "it has sent packets there"
        assert FLOATING_ADDRESS not in machine.ok("ip", "address")
    assert not new.json("notify", "list") and not new.json("app", "list")
    assert old.answers() and await_storage(old.site) and await_storage(new)


def test_a_lost_cluster_comes_back_with_its_settings_and_survives_a_power_cut(story: Story) -> None:
    old, new, hook = story
    settings = old.site.ok("cluster", "export")
    old.lose()
    assert not old.answers()

    output = old.follow_guide(new, "cluster rebuild", "--old-machines-are-off")
    print(output)
    assert "argosy access grant ci --role operator" in output and "DNS records" in output
    old.await_answers()
    assert new.ok("cluster", "export") == settings and settings.count("storage: block") == len(old.applications)
    wait_until("a backup of the new cluster", lambda: any(row["own"] for row in new.json("cluster", "backups")))
    print(new.argosy("doctor").stdout, new.ok("cluster", "backups"))

    hook.posts.clear()
    machine, _ = mount_of(new, "wiki")
    new.cut_power(int(machine.name.removeprefix("h")))
    old.await_answers()
    wait_until("the notification", lambda: any(machine.name in post.body.decode() for post in hook.posts))


def test_one_machine_is_rebuilt_from_s3_with_a_service_that_is_no_container(tmp_path: Path) -> None:
    """It is first a copy beside the running cluster, and then replaces that."""
    credentials = {"restic-password": "made-up", "s3-access-key-id": s3.KEY, "s3-secret-access-key": s3.SECRET}
    for name, value in {**credentials, "wrong": "guess"}.items():
        (tmp_path / name).write_text(f"{value}\n")
    for folder in ("old", "new", "clock"):
        (tmp_path / folder).mkdir()
    (tmp_path / "clock/tick.service").write_text("[Service]\nExecStart=/bin/sleep 3600\n")
    own_cache = f'{restic.mount_command()} && mount -t tmpfs none /var/cache && exec "$@"'
    machine = "unshare", "--mount", "--propagation=slave", "sh", "-c", own_cache, "sh"
    with s3.s3_server(tmp_path / "s3") as server, Hosts.at_free_ports(tmp_path / "new", 1, *machine) as new:
        repository = f"s3:{server}/bucket"
        with Hosts.at_free_ports(tmp_path / "old", 1, *machine) as old:
            old.found()
            for name in credentials:
                old.ok("secret", "set", name, "--file", str(tmp_path / name))
            old.ok("app", "deploy", str(tmp_path / "clock"))
            old.ok("app", "backup", "clock", repository, "--every", "2099-01-01")
            (tmp_path / "recovery.key").write_text(old.ok("secret", "recovery-key"))
            old.ok("cluster", "backup", repository, "--every", "2099-01-01")
            settings = old.ok("cluster", "export")

            new.found()
            command = ["cluster", "rebuild", repository, f"--recovery-key={tmp_path}/recovery.key"]
            command += [f"--s3-access-key-id={s3.KEY}", f"--s3-secret-file={tmp_path}/s3-secret-access-key"]
            refused = new.argosy(*command, f"--password-file={tmp_path}/wrong")
            assert refused.returncode == 1 and "wrong password" in refused.stderr and not new.json("secret", "list")

            command.append(f"--password-file={tmp_path}/restic-password")
            before = _files(tmp_path / "s3")
            rehearsed = new.argosy(*command)
            assert "this copy is on hold" in rehearsed.stdout + rehearsed.stderr
            assert _files(tmp_path / "s3") == before
            assert not new.json("app", "list")
            assert [row["state"] for row in old.json("app", "list")] == ["running"]

        new.ok(*command, "--old-machines-are-off")
        assert new.ok("cluster", "export") == settings
        assert [(row["app"], row["state"]) for row in new.json("app", "list")] == [("clock", "running")]
        logs = (new.folder / "h1.log").read_text() + new.ok("access", "log")
        key = (tmp_path / "recovery.key").read_text().split()[-1]
        assert not any(secret in logs for secret in ("made-up", s3.SECRET, key))
