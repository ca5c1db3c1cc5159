"""A backup goes to the repository that it went to before."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from argosy.control.handlers.backup import used_addresses
from argosy_core.rules.backups.known_repositories import key_of_address
from argosy_core.rules.backups.tasks import BackupTask
from kernel.ports.backups import Repository

from ...files.site import open_site, until
from ...ports.volumes import SimVolumes
from ...shell import Shell
from ..shop import arguments, service

SHARE = "/mnt/backups"
REFUSAL = "check that its share or disk is mounted"
COMMANDS = ["app backup shop --no-block", "cluster backup --no-block", "volume backup /var/lib/rows"]


@pytest.fixture
def shell() -> Iterator[Shell]:
    with open_site(agents=0) as shell:
        shell.ask("secret.set", {"name": "restic-password", "value": b"x"})
        shell.ask("app.deploy", arguments({"db": service(more="[Service]\nStateDirectory=rows\n")}))
        until(shell, lambda: shell.ask("app.status", {"name": "shop"})["state"] == "running")
        yield shell


def back_up(shell: Shell, address: str) -> str:
    return shell.run("app", "backup", "shop", address, "--no-block").output


@pytest.mark.parametrize("command", COMMANDS)
def test_a_repository_that_is_gone_is_created_again_only_on_request(shell: Shell, command: str) -> None:
    back_up(shell, SHARE)
    shell.ok("unit", "destroy", "backup.shop")
    del shell.fleet.repositories[SHARE]
    refused = shell.run(*command.split(), SHARE)
    assert refused.exit_code == 1 and REFUSAL in refused.output
    assert shell.fleet.repositories == {}
    shell.run(*command.split(), SHARE, "--new-repository")
    assert SHARE in shell.fleet.repositories


def test_the_service_of_an_earlier_version_marks_its_address_as_used_for_good(shell: Shell) -> None:
    shell.ask("unit.submit", {"files": [{"name": "backup.shop.service", "content": BackupTask("shop", SHARE).unit()}]})
    assert REFUSAL in back_up(shell, SHARE)
    assert "being backed up" in back_up(shell, "/elsewhere")
    assert REFUSAL in back_up(shell, SHARE)


def test_another_repository_is_used_with_one_warning(shell: Shell, monkeypatch: pytest.MonkeyPatch) -> None:
    def repository_id(_: SimVolumes, repository: Repository) -> str:
        return disk

    monkeypatch.setattr(SimVolumes, "repository_id", repository_id)
    warned = []
    for disk in ("monday", "monday", "tuesday", "tuesday", "monday"):
        output = back_up(shell, SHARE)
        assert "being backed up" in output, disk
        warned.append("another repository than at the last backup" in output)
    assert warned == [False, False, True, False, True]


def test_the_oldest_address_is_forgotten_at_the_limit(shell: Shell, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(used_addresses, "REPOSITORIES_MAX", 2)
    for address in ("/a", "/b", "/c"):
        back_up(shell, address)
    shell.fleet.repositories.clear()
    assert [REFUSAL in back_up(shell, address) for address in ("/c", "/b", "/a")] == [True, True, False]


def test_an_address_is_recognized_in_another_spelling() -> None:
    assert key_of_address("/mnt/backups") == key_of_address("local:/mnt//backups/")
    assert key_of_address("rest:https://me:old@host/shop/") == key_of_address("rest:https://me:new@host/shop")
    assert key_of_address("s3:https://host/bucket") == key_of_address("s3:host/bucket") != key_of_address("s3:host/b")
