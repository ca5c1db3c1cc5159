"""Every module path of the previous release still resolves, wherever its code is."""

from __future__ import annotations

from pathlib import Path

import pytest

from ..test_tidy import ROOT
from . import inventory
from .python_api import is_importable

pytestmark = pytest.mark.xdist_group("interface")
MODULES = inventory.read(Path(__file__).with_name("modules-0.2.0.txt"))
#: These are run, not imported.
PROGRAMS = [module for module in MODULES if module.endswith(".__main__")]


def test_every_module_of_the_previous_release_imports() -> None:
    missing = [module for module in MODULES if module not in PROGRAMS and not is_importable(module)]
    assert not missing, "\n".join(missing)


@pytest.mark.parametrize("program", PROGRAMS)
def test_programs_of_the_previous_release_are_at_their_paths(program: str) -> None:
    assert ROOT.joinpath(*program.split(".")).with_suffix(".py").is_file()
