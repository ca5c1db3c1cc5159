"""Errors in the folder of an application name the author's own files."""

from __future__ import annotations

from pathlib import Path

import pytest

from argosy.cli.apps.projects.folder import read_folder, units_of
from argosy_core.rules.unitfile.syntax import UnitFileError


def test_an_error_in_the_default_network_has_its_position(tmp_path: Path) -> None:
    (tmp_path / "web.container").write_text("[Container]\nImage=web:1\n")
    (tmp_path / "default.network").write_text("[Network]\nInternal=yes # checked\n")
    with pytest.raises(UnitFileError, match=r"default\.network:2:10: Internal"):
        units_of(read_folder(tmp_path, "shop"))
