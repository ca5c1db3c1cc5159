"""Every module, class and function of the previous release still resolves, wherever its code is."""

from __future__ import annotations

import ast
import json
import re
import subprocess
import sys
import tomllib
from functools import cache
from importlib import import_module
from operator import attrgetter
from pathlib import Path
from pkgutil import resolve_name
from unittest.mock import MagicMock

import pytest

from kernel import _alias_table
from kernel._old_members import OldMember

from ..previous import (
    FORMAT_0_2,
    FORMAT_0_3,
    FORMAT_0_4,
    FORMAT_0_5,
    FORMAT_0_6,
    FORMAT_0_7,
    FORMAT_0_8,
    FORMAT_0_9,
    PREVIOUS,
    unpack_previous,
)
from ..test_tidy import ROOT
from . import inventory, members
from .python_api import is_importable
from .signatures import accepts

pytestmark = pytest.mark.xdist_group("interface")
MODULES = inventory.read(Path(__file__).with_name("modules-0.2.0.txt"))
PACKAGES = "actors brain cli fleet gateway host kernel metrics runners transport".split()
#: The classes of the attributes to which old members have moved.
PARTS = {
    "backend": "gateway.backend:Backend",
    "fence": "runners.systemd.fence_service:FenceService",
    "notifications": "runners.systemd.notifications:Notifications",
}
#: These are run, not imported.
PROGRAMS = [module for module in MODULES if module.endswith(".__main__")]


def test_every_module_of_the_previous_release_imports() -> None:
    missing = [module for module in MODULES if module not in PROGRAMS and not is_importable(module)]
    assert not missing, "\n".join(missing)


@pytest.mark.parametrize("program", PROGRAMS)
def test_programs_of_the_previous_release_are_at_their_paths(program: str) -> None:
    assert ROOT.joinpath(*program.split(".")).with_suffix(".py").is_file()


def test_every_class_and_function_of_0_2_resolves(tmp_path: Path) -> None:
    previous = unpack_previous(tmp_path, FORMAT_0_2)
    missing = []
    for module in set(MODULES) - set(PROGRAMS):
        source = previous.joinpath(*module.split(".")).with_suffix(".py")
        for node in ast.parse(source.read_text()).body if source.is_file() else ():
            if isinstance(node, ast.ClassDef | ast.FunctionDef | ast.AsyncFunctionDef) and node.name[0] != "_":
                if not callable(getattr(import_module(module), node.name, None)):
                    missing.append(f"{module}:{node.name}")
    assert sorted(missing) == []


@cache  # Most names are the same in all releases.
def broken(name: str, old: str) -> str:
    """How a name of :mod:`members` fails the programs that use it; empty if it does not."""
    module, _, path = name.partition(":")
    try:
        owner = attrgetter(path.partition(".")[0])(import_module(module))
        homes = (sys.modules[base.__module__] for base in getattr(owner, "__mro__", ()))
        if any(
            getattr(home, "__file__", "").endswith(".so")
            for home in (import_module(module), *homes)
            if home.__name__.split(".")[0] in PACKAGES
        ):
            return ""  # compiled code does not tell its parameters
        thing = attrgetter(path)(import_module(module))
    except ImportError, AttributeError:
        return f"{name} is gone"
    if isinstance(thing, OldMember):
        thing = getattr(resolve_name(PARTS[thing.part]), thing.name)
    if renamed := getattr(thing.__init__ if isinstance(thing, type) else thing, "renamed", None):
        old = re.sub(rf"\b{renamed[0]}\b", renamed[1], old) if isinstance(renamed, tuple) else old
    new = members.signature(thing)
    if new == old or not old:
        return ""
    is_kept = new[:1] == old[:1] and accepts(new.removeprefix("async "), old.removeprefix("async "))
    return "" if is_kept else f"{name}{old} became {new or 'a value'}"


@pytest.mark.parametrize(
    "commit",
    [PREVIOUS, FORMAT_0_9, FORMAT_0_8, FORMAT_0_7, FORMAT_0_6, FORMAT_0_5, FORMAT_0_4, FORMAT_0_3],
    ids=["previous", "0.9.0", "0.8.0", "0.7.0", "0.6.0", "0.5.0", "0.4.0", "0.3.0"],
)
def test_every_member_and_parameter_of_a_release_is_kept(
    tmp_path: Path, commit: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    for module in members.FOREIGN:
        monkeypatch.setitem(sys.modules, module, MagicMock())
    command = [sys.executable, members.__file__, *PACKAGES]
    released = json.loads(subprocess.check_output(command, cwd=unpack_previous(tmp_path, commit)))
    assert released["fleet.volumes.usage:Volumes.home"] == "(self, volume, unit)"
    assert "fleet.version:HAS_INGRESS" in released
    assert ("fleet.version:GUARDS_DATA" in released) == (commit != FORMAT_0_3)
    found = [problem for name, old in sorted(released.items()) if (problem := broken(name, old))]
    assert not found, "\n".join(found)


@pytest.mark.parametrize(
    ("name", "old"),
    [
        ("fleet.version:NO_CONSTANT", ""),
        ("cli.session:ClientSession.no_method", "(self)"),
        ("cli.session:warn", "(message)"),
        ("cli.session:die", "(text)"),
        ("cli.session:warn", "async (text)"),
    ],
)
def test_a_lost_member_or_parameter_is_noticed(name: str, old: str) -> None:
    assert broken(name, old)


def test_every_member_and_parameter_of_0_2_is_kept_or_listed_with_a_reason(tmp_path: Path) -> None:
    command = [sys.executable, members.__file__, *PACKAGES]
    released = json.loads(subprocess.check_output(command, cwd=unpack_previous(tmp_path, FORMAT_0_2)))
    groups = tomllib.loads(Path(__file__).with_name("lost-0.2.0.toml").read_text())["lost"]
    listed = {name for group in groups if group["reason"] for name in group["names"]}
    assert listed <= released.keys()
    assert [found for name, old in released.items() if name not in listed and (found := broken(name, old))] == []


def test_old_members_and_keywords_reach_the_new_ones() -> None:
    assert import_module("cli.inviting").labels_of(words=["a=b"]) == {"a": "b"}

    class Supervisor(import_module("cli.local").Watcher):
        def poll(self) -> str:
            return "polled"

    assert object.__new__(Supervisor).look() == "polled"


def test_every_alias_is_the_same_object_as_its_target() -> None:
    for old, new in _alias_table.MODULES.items():
        module = import_module(old)
        has_become_package = hasattr(module, "__path__") and "__getattr__" in vars(module)
        assert module is import_module(new) or has_become_package, old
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


def test_a_star_import_takes_the_names_that_a_module_has_lost() -> None:
    program = "from actors.leader.scheduler import *; from fleet.images.names import *; Scheduler, is_gone, DIGEST"
    subprocess.run([sys.executable, "-c", program], cwd=ROOT, check=True)
