"""Generated unit files under the real systemd and under Argosy: their processes get the same arguments and variables."""

from __future__ import annotations

import os
import re
import shutil
import tempfile
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from actors.unit.commands import Commands
from argosy_core.rules.recovery import Notes
from argosy_core.rules.unitfile import parser, readings
from argosy_core.rules.unitfile.syntax import UnitFileError

from ..argosy_core.rules.unitfile.generated import NAMES, Generator
from .systemd import Systemd, missing

pytestmark = [pytest.mark.skipif(bool(missing()), reason=missing())]

SEEDS = range(int(os.environ.get("SYNTAX_SEEDS", "400")))
#: Prints its arguments and its environment as the kernel has them, each followed by a separator.
PROGRAM = "#!/bin/sh\ncat /proc/$$/cmdline; printf '\\036'; cat /proc/$$/environ; printf '\\036'\n"
#: The refusals of files that systemd runs, at least in part; docs/reference/units.md lists them.
REFUSED = re.compile(
    "are not UTF-8|is not NAME=value|is not closed|unknown specifier|an absolute path|a service needs one"
)
#: The arguments and the variables of each process of a unit.
Processes = list[tuple[list[str], dict[str, str]]]


@pytest.fixture
def folder() -> Iterator[Path]:
    """A directory that has the same path for systemd's services."""
    made = Path(tempfile.mkdtemp(prefix="argosy-syntax-"))
    yield made
    shutil.rmtree(made)


@pytest.fixture
def systemd(tmp_path: Path, folder: Path) -> Iterator[Systemd]:
    made = Systemd(tmp_path, folder)
    try:
        made.start()
        yield made
    finally:
        made.end()


def write_units(folder: Path) -> dict[str, str]:
    """Write the program, and a unit and an environment file for each seed; returns the units' texts."""
    (folder / "print").write_text(PROGRAM)
    (folder / "print").chmod(0o755)
    units = {}
    for seed in SEEDS:
        generator, unit = Generator(seed), f"gen-{seed}.service" if seed % 3 else f"gen-{seed}@a-b.service"
        (folder / f"{seed}.env").write_text(generator.environment_file(), "utf-8")
        service = generator.service(f"{folder}/print", f"{folder}/{seed}.env")
        units[unit] = f"[Service]\nStandardOutput=append:{folder}/{unit}.out\nStandardError=null\n{service}"
        (folder / unit).write_bytes(units[unit].encode())
    return units


def under_systemd(output: Path) -> Processes:
    data = output.read_bytes().decode(errors="surrogateescape") if output.exists() else ""
    parts = [part.split("\0")[:-1] for part in data.split("\x1e")[:-1]]
    return [
        (arguments[2:], own_variables(dict(entry.split("=", 1) for entry in variables)))
        for arguments, variables in zip(parts[::2], parts[1::2], strict=True)
    ]


def under_argosy(unit: str, text: str) -> Processes:
    """What the unit manager passes to its runner for the text that the cluster would store."""
    spec = parser.load(unit, readings.to_store(unit, text))[0]
    machine: Any = SimpleNamespace(name="m1", endpoint="")
    files: Any = SimpleNamespace(read_environment=lambda path: {path: Path(path).read_bytes()})
    workload: Any = SimpleNamespace(notes=Notes(), main_pid=0)
    secrets: Any = None
    try:
        variables = Commands(unit, machine, files, workload, secrets).environment(spec)
    except FileNotFoundError:
        return []
    commands = [*spec.exec_start_pre, *spec.exec_start]
    return [(command.expand(variables)[1:], own_variables(variables)) for command in commands]


def own_variables(variables: dict[str, str]) -> dict[str, str]:
    return {name: value for name, value in variables.items() if name.startswith(NAMES) and "ARGOSY" not in name}


def test_processes_get_the_same_arguments_and_variables(systemd: Systemd, folder: Path) -> None:
    units = write_units(folder)
    assert systemd.enter("sh", "-c", f"cp {folder}/*.service /etc/systemd/system/").returncode == 0
    systemd.enter("systemctl", "daemon-reload")
    systemd.enter("systemctl", "start", *units, timeout=600)
    different, refused = [], []
    for unit, text in units.items():
        expected = under_systemd(folder / f"{unit}.out")
        try:
            found = under_argosy(unit, text)
        except UnitFileError as error:
            refused.append(unit)
            if expected and not all(REFUSED.search(problem.text) for problem in error.problems):
                different.append(f"{text!r}\n  systemd: {expected}\n  Argosy: {error}")
            continue
        if found != expected:
            different.append(f"{unit}: {text!r}\n  systemd: {expected}\n  Argosy:  {found}")
    assert not different, f"{len(different)} differ:\n" + "\n".join(sorted(different, key=len)[:5])
    assert len(refused) < len(units) / 5
