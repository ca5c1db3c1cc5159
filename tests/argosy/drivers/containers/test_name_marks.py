"""Host names are stored with folders, and survive the copies that Argosy makes."""

from __future__ import annotations

import os
from pathlib import Path

from argosy.drivers.containers import name_marks
from argosy.drivers.containers.engine.client import Engine
from argosy.drivers.containers.host_names import Namer
from argosy.drivers.volumes.mounted import mirror
from argosy_core.rules.container.host_names import HostName, Store

NAME = "0123456789ab"
OTHER = "ba9876543210"


def start(unit_folder: Path, default: str, *sources: Path) -> str:
    unit_folder.mkdir()
    wanted = HostName(default, tuple(Store(str(source), "queue@1/shop") for source in sources))
    namer = Namer(Engine(f"unix://{unit_folder}/none"), unit_folder, wanted, lambda: None)
    name = namer.choose()
    namer.mark()
    return name


def test_a_copy_has_the_name_and_the_folder_stays_empty(tmp_path: Path) -> None:
    data = tmp_path / "data"
    copy = tmp_path / "copy"
    data.mkdir()
    copy.mkdir()
    (tmp_path / "file").touch()
    assert start(tmp_path / "first", NAME, tmp_path / "missing", tmp_path / "file", data) == NAME
    assert not os.listdir(data)
    mirror(str(data), str(copy), lambda _: True)
    assert start(tmp_path / "second", OTHER, copy) == NAME


def test_data_without_a_name_gets_a_warning_and_no_link_is_followed(tmp_path: Path) -> None:
    (tmp_path / f"data/mnesia/rabbit@{OTHER}").mkdir(parents=True)
    (tmp_path / f"outside/rabbit@{NAME}").mkdir(parents=True)
    (tmp_path / "data/link").symlink_to(tmp_path / "outside")
    assert start(tmp_path / "unit", NAME, tmp_path / "data") == NAME
    assert f'hostname: "{OTHER}"' in (tmp_path / "unit/log").read_text()


def test_the_marks_of_a_folder_are_limited(tmp_path: Path) -> None:
    for number in range(100):
        name_marks.write_mark(str(tmp_path), f"web@{number}", NAME)
    assert len(name_marks.read_marks(str(tmp_path))) == name_marks.MARKS_MAX
