"""A user's modules may have the names of Argosy's packages."""

import os
import shutil
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest

from argosy.packages import PACKAGES

from ..test_tidy import ROOT

PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text())


def run_beside(names: tuple[str, ...], folder: Path, program: str) -> str:
    for name in names:
        (folder / f"{name}.py").write_text("raise SystemExit('the wrong module')")
    command, variables = [sys.executable, "-c", program, "--help"], {**os.environ, "PYTHONPATH": str(folder)}
    done = subprocess.run(command, cwd=folder, env=variables, capture_output=True, text=True, check=False)
    return done.stdout + done.stderr


@pytest.mark.parametrize("target", PROJECT["project"]["scripts"].values())
def test_commands_ignore_them(target: str, tmp_path: Path) -> None:
    printed = run_beside(
        tuple({*PACKAGES} - {"argosy"}), tmp_path, f"import pkgutil; pkgutil.resolve_name({target!r})()"
    )
    assert "usage" in printed.lower()


@pytest.mark.parametrize("name", ["actors", "kernel", "metrics"])
def test_a_program_is_told_the_file(name: str, tmp_path: Path) -> None:
    assert f"{tmp_path}/{name}.py hides" in run_beside((name,), tmp_path, "from argosy import connect")


def test_a_program_may_have_modules_with_the_names_of_argosys_folders(tmp_path: Path) -> None:
    names = "brain", "cli", "control", "drivers", "fleet", "gateway", "host", "runners"
    assert run_beside(names, tmp_path, "from argosy import connect; print(connect.__name__)") == "connect\n"


def test_every_package_is_shipped_and_checked() -> None:
    wheel, mypy = PROJECT["tool"]["hatch"]["build"]["targets"]["wheel"], PROJECT["tool"]["mypy"]
    for listed in (wheel["packages"], mypy["packages"]):
        assert {*listed} == {*PACKAGES}


def test_a_whole_release_in_the_path_is_run(tmp_path: Path) -> None:
    """A launcher relies on this."""
    for package in PACKAGES:
        shutil.copytree(ROOT / package, tmp_path / package, ignore=shutil.ignore_patterns("*.so"))
    version = tmp_path / "argosy_core/rules/version.py"
    version.write_text(version.read_text().replace(f'VERSION = "{PROJECT["project"]["version"]}"', 'VERSION = "9.9.9"'))
    variables = {**os.environ, "PYTHONPATH": str(tmp_path)}
    printed = subprocess.check_output([sys.executable, "-P", "-m", "argosy", "--version"], env=variables, text=True)
    assert "9.9.9" in printed
