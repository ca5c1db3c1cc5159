"""Imports of folders into new volumes: they complete, or leave nothing, and never replace data."""

from __future__ import annotations

import io
import tarfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from actors.operator.arguments import UnitFile
from actors.operator.verbs import unit, volume
from argosy.cli.files.imports import fill_volumes
from argosy.cli.session import ClientSession
from argosy_core.rules.volumes.operations import CLIENT_WAIT_S

from ..shell import Shell
from .site import ON_AGENT, act_as, open_site, until

VOLUME = "/var/lib/db"
DB = UnitFile("db.service", "[Service]\nExecStart=/bin/serve\nStateDirectory=db logs\n")
#: It decides where the volumes of the database go.
PEER = UnitFile("peer.service", "[Service]\nExecStart=/bin/serve\nStateDirectory=logs\n" + ON_AGENT)


@pytest.fixture
def shell(tmp_path: Path) -> Iterator[Shell]:
    (tmp_path / "rows").write_text("from the laptop")
    with open_site() as made:
        yield made


def imported(folder: Path, dry_run: bool = False) -> str:
    return "\n".join(note.text for note in fill_volumes(ClientSession(), [DB, PEER], {VOLUME: folder}, dry_run))


def test_a_folder_is_imported_once_where_its_units_can_run(shell: Shell, tmp_path: Path) -> None:
    assert "is imported into the new volume" in imported(tmp_path, dry_run=True)
    assert not shell.ask("volume.list", {})
    imported(tmp_path)
    [(name, data)] = shell.fleet.data["a1"].items()
    with tarfile.open(fileobj=io.BytesIO(data)) as tar:
        assert (name, tar.extractfile("./rows").read()) == (VOLUME, b"from the laptop")
    ClientSession().call(unit.SUBMIT(files=[DB, PEER]))
    shell.ok("unit", "start", "db", "peer")
    assert set(shell.fleet.books.running["db.service"]) == {"a1"}

    (tmp_path / "rows").write_text("changed")
    assert "is not imported: the volume /var/lib/db exists on a1" in imported(tmp_path)
    with pytest.raises(Exception, match="it is not replaced"):
        ClientSession().try_call(volume.IMPORT([DB], VOLUME, 1))
    assert shell.fleet.data["a1"] == {VOLUME: data}


def test_data_that_no_record_names_is_not_replaced(shell: Shell, tmp_path: Path, capsys) -> None:
    shell.fleet.data["a1"][VOLUME] = b"precious"
    with pytest.raises(SystemExit):
        imported(tmp_path)
    assert "there is other data in its place" in capsys.readouterr().err
    assert shell.fleet.data["a1"] == {VOLUME: b"precious"}


def test_an_import_whose_client_is_lost_leaves_nothing(shell: Shell, tmp_path: Path) -> None:
    session = ClientSession()
    operation = session.call(volume.IMPORT([DB, PEER], VOLUME, 100))["id"]
    until(shell, lambda: session.call(volume.OPERATION(operation))["phase"] == "copying")
    session.call(volume.IMPORT_PIECE(operation, "", 0, b"half"))
    with pytest.raises(Exception, match="'argosy volume cancel /var/lib/db' ends it"):
        session.try_call(volume.IMPORT([DB, PEER], VOLUME, 100))
    session.call(unit.SUBMIT(files=[DB]))
    session.call(unit.START(units=["db"], no_block=True))
    until(shell, lambda: "is being imported on a1" in str(shell.ask("unit.why", {"unit": "db"})))
    shell.ok("unit", "destroy", "db")

    for machine in shell.fleet.machines:
        machine.offset += CLIENT_WAIT_S
    until(
        shell, lambda: (row := session.call(volume.OPERATION(operation)))["phase"] == "failed" and not row["cleaning"]
    )
    assert not shell.fleet.data["a1"] and not shell.ask("volume.list", {})
    imported(tmp_path)
    assert list(shell.fleet.data["a1"]) == [VOLUME]


def test_an_operator_imports_nothing(shell: Shell, tmp_path: Path, capsys) -> None:
    """The archive is unpacked by root, with its owners and modes."""
    act_as(shell, role="operator", units=["*"])
    (tmp_path / "empty").mkdir()
    assert imported(tmp_path / "empty") == ""
    with pytest.raises(SystemExit):
        imported(tmp_path)
    assert "needs an administrator" in capsys.readouterr().err


def test_a_folder_that_is_open_for_writing_is_refused(shell: Shell, tmp_path: Path, capsys) -> None:
    with (tmp_path / "rows").open("a"), pytest.raises(SystemExit):
        imported(tmp_path)
    assert "open for writing" in capsys.readouterr().err
    with (tmp_path / "rows").open():
        imported(tmp_path)
    assert VOLUME in shell.fleet.data["a1"]


def test_a_file_that_changes_after_it_was_read_fails_the_import(shell: Shell, tmp_path: Path, capsys) -> None:
    def write_meanwhile(verb: str, args: dict) -> object:
        if verb == volume.IMPORT_PIECE.name:
            (tmp_path / "rows").write_text("a later commit, and more")
        return shell.ask(verb, args)

    shell.relay = write_meanwhile
    with pytest.raises(SystemExit):
        imported(tmp_path)
    assert "stop what writes to it" in capsys.readouterr().err and VOLUME not in shell.fleet.data["a1"]
