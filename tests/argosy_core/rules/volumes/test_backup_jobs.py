"""Whom a backup pauses, dump commands, retention, and the doctor's judgement."""

from __future__ import annotations

import pytest

from argosy_core.rules.backups import volume_backups as backups
from argosy_core.rules.backups.jobs import BackupJob, Unsafe
from argosy_core.rules.troubles.data import unsafe_backups
from argosy_core.rules.unitfile import parser
from argosy_core.rules.unitfile.dialect import marked
from argosy_core.rules.unitfile.spec import UnitSpec
from argosy_core.rules.volumes import writers
from kernel.ports.backups import Snapshot

from ..compose.projects import notes, project, refusal, spec, volume

CONTAINER, PROCESS = "[Container]\nImage=a.test/a\n", "[Service]\nExecStart=/bin/app\n"
TWO = {"volumes": [volume("db"), volume("uploads")]}
DECLARED = {name: {"name": f"shop_{name}"} for name in ("db", "uploads")}


def load(text: str) -> UnitSpec:
    return parser.load("u.service", marked(text))[0]


@pytest.mark.parametrize(
    ("text", "name", "is_paused"),
    [
        (CONTAINER + "Volume=db:/db", "db", True),
        (CONTAINER + "Mount=type=volume,source=db,target=/db", "db", True),
        (CONTAINER + "Volume=db:/db:ro", "db", False),
        (CONTAINER + "Volume=other:/db\n[X-Argosy]\nWithVolumes=db", "db", False),
        (CONTAINER + "Volume=/var/lib/db/a:/db", "/var/lib/db", True),
        (PROCESS + "StateDirectory=db", "/var/lib/db/inner", True),
        (PROCESS + "StateDirectory=db2", "/var/lib/db", False),
        (PROCESS + "[X-Argosy]\nWithVolumes=db", "db", True),
        (BackupJob(("db",), "/backups").unit(), "db", False),
    ],
)
def test_only_units_that_can_write_are_paused(text: str, name: str, is_paused: bool) -> None:
    assert writers.writes_to(load(text), name) is is_paused


def test_a_dump_replaces_one_volume_and_its_command_stays_as_it_was_written() -> None:
    command = """mariadb-dump -p"$MARIADB_ROOT_PASSWORD" --where='a like "%n\\"' ${DB}\necho"""
    found = spec(project({"web": TWO | {"x-argosy": {"dump": command, "dump_of": "/db/"}}}, volumes=DECLARED))
    db, uploads = found.volumes
    assert writers.of(found, db, is_up=True).dump == ("/bin/sh", "-c", command)
    assert not writers.of(found, uploads, is_up=True).dump and not writers.of(found, db, is_up=False).dump


@pytest.mark.parametrize(
    ("command", "text"), [("d | gzip", "restic compresses"), ("(d) | gzip", "backups save the files too")]
)
def test_a_pipe_gets_a_warning_and_its_unit_stays_the_same(command: str, text: str) -> None:
    found = project({"web": TWO | {"x-argosy": {"dump": command, "dump_of": "/db"}}}, volumes=DECLARED)
    assert text in notes(found) and spec(found).dump_command == ("/bin/sh", "-c", command)


@pytest.mark.parametrize(
    ("extension", "text"),
    [
        ({"dump": "d"}, "must say which volume it replaces: one of /db, /uploads"),
        ({"dump": "d", "dump_of": "/x"}, "no writable volume is at /x"),
        ({"dump_of": "/db"}, "needs a dump command"),
        ({"dump": 1}, "expected 'dump: COMMAND'"),
        ({"dump": "mysqldump --password=hunter2222"}, "contains a password"),
    ],
)
def test_a_wrong_dump_is_refused(extension: dict, text: str) -> None:
    assert text in refusal({"web": TWO | {"x-argosy": extension}}, volumes=DECLARED)


@pytest.mark.parametrize(
    ("kinds", "keep", "kept"), [("ssuuu", 2, "134"), ("suus", 1, "3"), ("uuii", 1, "13"), ("sddd", 2, "023")]
)
def test_the_last_safe_backup_is_kept(kinds: str, keep: int, kept: str) -> None:
    """The letters: safe, unsafe, incomplete, dump."""
    made = [
        Snapshot(str(at), "db", at, "", kind != "i", "why" * (kind == "u"), "db.service" * (kind == "d"))
        for at, kind in enumerate(kinds)
    ]
    assert "".join(one.id for one in made if one not in backups.expired(made, keep)) == kept


def test_the_doctor_replaces_the_backups_of_an_earlier_version_with_their_settings() -> None:
    def fix(repository: str) -> str:
        return unsafe_backups.judge("backup-db.service", backups.Backup("db", "/db", repository).unit(90), []).fix

    assert fix("/backups") == "argosy volume backup db /backups --keep 90"
    assert "hunter2" not in fix("rest:https://me:hunter2@a.test/")
    assert unsafe_backups.judge("backup-db.service", BackupJob(("db",), "/backups").unit(), []) is None


@pytest.mark.parametrize("reasons", [("old", "old"), ("old", "no room"), ("no room", ""), ("", Unsafe.NO_PAUSE.reason)])
def test_a_restore_takes_the_latest_backup_if_there_is_nothing_to_decide(reasons: tuple[str, str]) -> None:
    made = [Snapshot(str(at), "db", at, unsafe=reason) for at, reason in enumerate(reasons)]
    assert backups.choose_files(made, "db", "latest") is made[-1]
