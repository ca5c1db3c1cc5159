"""Every module, class and function of the previous release still resolves, wherever its code is."""

from __future__ import annotations

import ast
import subprocess
import sys
from importlib import import_module
from pathlib import Path

import pytest

from kernel import _alias_table

from ..previous import unpack_previous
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


def test_every_class_and_function_of_the_previous_release_resolves(tmp_path: Path) -> None:
    previous = unpack_previous(tmp_path)
    missing = []
    for module in set(MODULES) - set(PROGRAMS):
        source = previous.joinpath(*module.split(".")).with_suffix(".py")
        for node in ast.parse(source.read_text()).body if source.is_file() else ():
            if isinstance(node, ast.ClassDef | ast.FunctionDef | ast.AsyncFunctionDef) and node.name[0] != "_":
                if not callable(getattr(import_module(module), node.name, None)):
                    missing.append(f"{module}:{node.name}")
    assert sorted(missing) == []


def test_every_alias_is_the_same_object_as_its_target() -> None:
    for old, new in _alias_table.MODULES.items():
        assert import_module(old) is import_module(new) or new.startswith(f"{old}."), old
    for old, new in _alias_table.NAMES.items():
        (old_module, old_name), (new_module, new_name) = old.split(":"), new.split(":")
        assert getattr(import_module(old_module), old_name) is getattr(import_module(new_module), new_name), old


@pytest.mark.parametrize(
    "program",
    [
        "from cli.host import Host; import host.process; assert Host is host.process.HostProcess",
        "from gateway import door; assert door.Doors.__name__ == 'ListeningActor'",
        "import runners.engine; assert runners.engine.__name__ == 'runners.containers.engine'",
        "from fleet import unitfile; assert unitfile.load and unitfile.Machine",
        "from kernel.ports import Ports; from kernel.workloads import Processes",
    ],
)
def test_an_old_import_works_as_the_first_one_of_a_program(program: str) -> None:
    subprocess.run([sys.executable, "-W", "error", "-c", program], cwd=ROOT, check=True)


def test_a_name_that_never_existed_is_an_error() -> None:
    assert not is_importable("runners.no_such_module")
    assert not hasattr(import_module("fleet.unitfile"), "no_such_name")
    assert not hasattr(import_module("cli.host"), "no_such_name")
