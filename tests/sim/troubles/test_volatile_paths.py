"""Commands and ``doctor`` name the host paths and repositories that a reboot would erase."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from argosy_core.rules.backups.jobs import BackupJob
from kernel.sim import Faults, World

from ..fleet import Fleet
from ..ports.volumes import SimVolumes
from ..shell import Shell, in_front_of
from ..slots import Publisher

MOUNTS = "/srv/notes:/a /srv/manual:/b:ro /var/lib/notes:/c /tmp/x:/d /run/x:/e /dev/shm/x:/f".split()
NOTES = "[Container]\nImage=notes\nNetwork=host\n" + "".join(f"Volume={mount}\n" for mount in MOUNTS)
ERASED = "a reboot erases the host path /srv/notes of notes.service: it is in memory on m1"


class Paths:
    """The first machine keeps only /var, and the second one everything."""

    def __init__(self, machine: str) -> None:
        self.machine = machine

    def find_volatile(self, paths: list[str], done) -> None:
        done([path for path in paths if self.machine == "m1" and not path.startswith("/var/")], None)

    def look(self, path: str, done) -> None:
        done(False, None)

    def knows(self, path: str) -> bool:
        return True


@pytest.fixture
def shell(tmp_path_factory) -> Iterator[Shell]:
    with World(1, Faults()) as world:
        fleet = Fleet(1, 1, world, agents=1)
        fleet.has_engines = True
        publisher = Publisher(fleet, tmp_path_factory.mktemp("slots"))
        plain = fleet._ports

        def ports(machine) -> Any:
            made, *others = plain(machine)
            return replace(made, paths=Paths(machine.name)), *others

        fleet._ports = ports
        fleet.start()
        publisher.publish("2.0", 1)
        world.run(3)
        with in_front_of(fleet) as shell:
            yield shell


def submit(shell: Shell, unit: str, content: str) -> list[str]:
    return shell.ask("unit.submit", {"files": [{"name": unit, "content": content}]})["warnings"]


def findings(shell: Shell) -> list[str]:
    return [problem["id"] for problem in shell.ask("doctor", {})["problems"] if problem["id"].startswith("in-memory")]


@pytest.mark.parametrize("command", [("unit", "submit"), ("unit", "update"), ("app", "deploy", "--name=notes")])
def test_a_writable_host_path_in_memory_is_named(shell: Shell, tmp_path: Path, command: tuple[str, ...]) -> None:
    if "update" in command:
        submit(shell, "notes.service", "[Container]\nImage=notes\n")
    (tmp_path / "notes.container").write_text(f"{NOTES}[X-Fleet]\nMachineID=m1\n")
    done = shell.run(*command, tmp_path if "app" in command else tmp_path / "notes.container")
    assert done.exit_code == 0, done.output
    assert ERASED in done.output.replace("notes-notes", "notes") and done.output.count("a reboot erases") == 1
    assert findings(shell) == ["in-memory/units/srv/notes"]


def test_only_the_machine_of_a_unit_counts(shell: Shell) -> None:
    assert "erases" not in str(submit(shell, "notes.service", f"{NOTES}[X-Fleet]\nMachineID=a1\n"))
    shell.ok("unit", "start", "notes")
    assert not findings(shell)


@pytest.mark.parametrize(
    "command", ["app backup db --no-block", "cluster backup --no-block", "volume backup /var/lib/db"]
)
def test_a_repository_in_memory_is_named(shell: Shell, tmp_path: Path, command: str, monkeypatch) -> None:
    monkeypatch.setattr(SimVolumes, "snapshots", lambda *_: [])
    shell.ask("secret.set", {"name": "restic-password", "value": b"x"})
    (tmp_path / "db.service").write_text(
        "[Service]\nExecStart=/bin/serve\nStateDirectory=db\n[X-Fleet]\nMachineID=m1\n"
    )
    shell.ok("app", "deploy", "--name=db", tmp_path)
    assert "warning: a reboot erases the backup repository /tmp/b" in shell.run(*command.split(), "/tmp/b").stderr
    assert findings(shell) == ["in-memory/backups/tmp/b"]
    shell.world.run(10)
    done = shell.run(*command.split(), "/var/backups")
    assert "warning: a reboot" not in done.stderr and "warning: backup" not in done.stderr
    assert not findings(shell)


def test_a_rollout_names_what_it_erases(shell: Shell) -> None:
    submit(shell, "notes.service", f"{NOTES}[X-Fleet]\nMachineID=m1\n")
    shell.ok("unit", "start", "notes")
    submit(shell, "backup-db.service", BackupJob(("db",), "/mnt/backups").unit().partition("Secret=")[0])
    done = shell.run("release", "rollout", "2.0")
    assert done.exit_code == 0 and done.stderr.count("a reboot erases") == 2, done.output
    for text in (ERASED, "repository /mnt/backups", "--adopt-path /srv/notes", "argosy release halt"):
        assert text in done.stderr


def test_a_person_or_a_job_can_stop_a_rollout_before_it_erases_data(shell: Shell, monkeypatch) -> None:
    def press_ctrl_c(_: float) -> None:
        raise KeyboardInterrupt

    submit(shell, "notes.service", f"{NOTES}[X-Fleet]\nMachineID=m1\n")
    refused = shell.run("release", "rollout", "2.0", "--refuse-data-loss")
    assert refused.exit_code == 1 and ERASED in refused.stderr, refused.output
    monkeypatch.setattr("argosy.cli.output.show.is_for_person", lambda: True)
    monkeypatch.setattr("argosy.cli.output.countdown.time.sleep", press_ctrl_c)
    canceled = shell.run("release", "rollout", "2.0")
    assert canceled.exit_code == 130 and ERASED in canceled.stderr, canceled.output
    assert shell.ask("release.status", {})["rollout"] is None
    shell.ok("release", "rollout", "2.0", "--yes")
    shell.ask("unit.destroy", {"units": ["notes.service"]})
    shell.ok("release", "rollout", "2.0", "--refuse-data-loss")


def test_a_job_starts_no_rollout_if_the_search_has_failed(shell: Shell) -> None:
    def spoil_the_search(verb, args):
        return shell.ask(verb, {"machines": 7} if verb == "machine.volatile-paths" else args)

    shell.relay = spoil_the_search
    refused = shell.run("release", "rollout", "2.0", "--refuse-data-loss")
    assert refused.exit_code == 1 and "the search for data in memory has failed" in refused.stderr, refused.output
    assert shell.ask("release.status", {})["rollout"] is None
    shell.ok("release", "rollout", "2.0")
