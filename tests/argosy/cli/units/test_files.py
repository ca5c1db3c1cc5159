"""What the command line reads from the disk: unit files however they were saved, their drop-ins, and folders."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from actors.operator.arguments import UnitFile
from argosy.cli.units import folders
from argosy.cli.units.arguments import resolve
from argosy.cli.units.files import read_file, read_files
from argosy_core.rules.unitfile import dropins
from argosy_core.rules.unitfile.directives import limits

SERVICE = "[Unit]\nDescription=café\n[Service]\nExecStart=/bin/true\n"
Output = pytest.CaptureFixture[str]


@pytest.fixture(autouse=True)
def _in_an_empty_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def write(*paths: str, text: str = SERVICE) -> None:
    for path in map(Path, paths):
        path.parent.mkdir(exist_ok=True)
        path.write_text(text, encoding="utf-8")


def applied(file: UnitFile, instance: str = "") -> list[str]:
    """The drop-ins in the order in which they apply."""
    origins = file.merged()[1]
    return (origins.instances[instance] if instance else origins).paths[1:]


def refusal(capsys: Output, *paths: str) -> str:
    with pytest.raises(SystemExit, match="2"):
        read_files(paths, with_folders=True)
    return capsys.readouterr().err


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_files_from_another_system_give_the_same_unit(encoding: str) -> None:
    write("web.service", "web.service.d/1.conf")
    clean = read_file("web.service").merged()[0]
    for path in ("web.service", "web.service.d/1.conf"):
        Path(path).write_bytes(SERVICE.replace("\n", "\r\n").encode(encoding))
    assert read_file("web.service").merged()[0] == clean


def test_a_suffix_may_be_in_upper_case() -> None:
    write("web.SERVICE", "web.SERVICE.d/1.CONF", "web.service.d/2.conf")
    [file] = read_files(["."], with_folders=True)
    assert (file.name, applied(file)) == ("web.service", ["web.SERVICE.d/1.CONF", "web.service.d/2.conf"])
    assert resolve(["./web.SERVICE"])[0].name == "web.service"


def test_the_locale_does_not_matter() -> None:
    write("café/web.service", text=SERVICE + "[X-é]\nA=1\n")
    variables = os.environ | {"LC_ALL": "C", "PYTHONUTF8": "0", "PYTHONCOERCECLOCALE": "0"}
    command = [sys.executable, "-m", "argosy.cli.main", "unit", "verify", "café/web.service"]
    done = subprocess.run(command, env=variables, capture_output=True, check=True, encoding="utf-8")
    assert "[X-é]" in done.stdout and "ok    café/web.service" in done.stdout


def test_a_name_with_a_second_suffix_is_refused(capsys: Output) -> None:
    write("a.service.txt", "a.servce")
    assert "a.service.txt: its name ends in .txt; if it is a unit file, rename it to a.service" in refusal(
        capsys, "a.service.txt"
    )
    read_file("a.servce")
    assert "so the unit is a.servce.service" in capsys.readouterr().err


def test_drop_ins_come_from_all_folders_in_the_order_of_their_names() -> None:
    wanted = ["a-b-.service.d/1.conf", "service.d/2.conf", "a-b-c.service.d/3.conf", "x.service.d/4.conf"]
    write(*wanted, "timer.d/5.conf", "a.service.d/6.conf", "service.d/.7.conf")
    write("a-b-c.service", text=SERVICE + "[Install]\nAlias=x.service\n")
    assert applied(read_file("a-b-c.service")) == wanted


def test_a_drop_in_hides_those_of_its_name_in_more_general_folders(capsys: Output) -> None:
    write("a-b.service", "service.d/1.conf", "a-.service.d/1.conf", "service.d/2.conf", "a-b.service.d/old.conf.bak")
    Path("a-b.service.d/2.conf").symlink_to("/dev/null")
    assert applied(read_file("a-b.service")) == ["a-.service.d/1.conf", "a-b.service.d/2.conf"]
    notes = capsys.readouterr().err
    assert "service.d/1.conf does not apply where a-.service.d/1.conf does" in notes and "old.conf.bak" in notes


def test_a_container_gets_the_drop_ins_of_quadlet_and_then_those_of_systemd() -> None:
    wanted = ["a-@.container.d/2.conf", "container.d/3.conf", "service.d/1.conf", "a-b@.service.d/2.conf"]
    write("a-b@.container", "a-.container.d/2.conf", *wanted)
    assert applied(read_file("a-b@.container")) == wanted


def test_a_template_brings_the_drop_ins_of_its_instances() -> None:
    write("shop@.service", "shop@.service.d/1.conf", "shop@2.service.d/2.conf", "shop@3.service.d/1.conf")
    file = read_file("shop@.service")
    assert applied(file) == ["shop@.service.d/1.conf"]
    assert applied(file, "2") == ["shop@.service.d/1.conf", "shop@2.service.d/2.conf"]
    assert applied(file, "3") == ["shop@3.service.d/1.conf"]


def test_what_is_skipped_in_a_folder_gets_a_note(capsys: Output) -> None:
    write("web.service", "web.service.d/1.conf", "wbe.service.d/1.conf", "web.socket", "db.service.txt", "README")
    write("more/db.service", "._web.service", ".gitignore")
    assert [file.name for file in read_files(["."], with_folders=True)] == ["web.service"]
    skipped = capsys.readouterr().err.strip().rpartition(": ")[2]
    assert skipped == "._web.service, db.service.txt, wbe.service.d/, web.socket, README, more/"


def test_a_huge_file_is_refused_unread(capsys: Output) -> None:
    Path("huge.service").symlink_to("/dev/zero")
    assert "huge.service: is larger than the limit of 262144 bytes" in refusal(capsys, "huge.service")


def test_drop_ins_have_limits(capsys: Output) -> None:
    write("large.service", "large.service.d/1.conf", "large.service.d/2.conf", text="#" * 100_000)
    assert "large.service: file_bytes_max" in refusal(capsys, "large.service")
    write("many.service", *(f"many.service.d/{n}.conf" for n in range(dropins.DROPINS_MAX + 1)))
    assert "many.service: dropins_max" in refusal(capsys, "many.service")
    write("shop@.service", *(f"shop@{n}.service.d/1.conf" for n in range(dropins.INSTANCES_MAX + 1)))
    assert "shop@.service: instance_dropins_max" in refusal(capsys, "shop@.service")


@pytest.mark.parametrize(
    ("module", "limit", "name"),
    [
        (limits, "FILES_MAX", "files_max"),
        (limits, "COMMAND_BYTES_MAX", "command_bytes_max"),
        (folders, "ENTRIES_MAX", "folder_entries_max"),
    ],
)
def test_a_folder_has_limits(
    capsys: Output, monkeypatch: pytest.MonkeyPatch, module: object, limit: str, name: str
) -> None:
    monkeypatch.setattr(module, limit, 2)
    write("a.service", "b.service", "c.service")
    assert name in refusal(capsys, ".")


@pytest.mark.parametrize(
    "braces", ["{1-3}", "{10-20}", "{a..c}", "{a-c}", "{1...3}", "{1..9..2}", "{1,3-5}", "{1..3,5}"]
)
def test_a_miswritten_range_is_refused(capsys: Output, braces: str) -> None:
    with pytest.raises(SystemExit, match="2"):
        resolve([f"api@{braces}"])
    assert f"{braces} is not a range; write numbers as {{1..3}}" in capsys.readouterr().err
