"""What is shipped: the wheel has the rooms and nothing else, and runs without the checkout."""

from __future__ import annotations

import subprocess
import sys
import zipfile
from importlib import metadata
from pathlib import Path

import pytest

from argosy.cli.console import libraries
from argosy.cli.provision import package
from argosy.gateway.page_files import FOLDER

from .test_tidy import PACKAGES
from .wheels import build_wheel


@pytest.fixture(scope="module")
def wheel(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """One without compiled modules, as `pip install .` makes it where no compiler is."""
    return build_wheel(tmp_path_factory.mktemp("dist"))


def test_the_wheel_holds_the_packages_and_no_tests(wheel: Path) -> None:
    """Top-level names are a given, so they are pinned here."""
    with zipfile.ZipFile(wheel) as archive:
        tops = {name.split("/")[0] for name in archive.namelist()}
    assert {top for top in tops if not top.endswith(".dist-info")} == set(PACKAGES)


def test_the_wheel_runs_without_the_checkout(wheel: Path, tmp_path: Path) -> None:
    """Unpacked elsewhere, the command line answers and the shim is there."""
    with zipfile.ZipFile(wheel) as archive:
        archive.extractall(tmp_path)
    assert (tmp_path / "argosy/drivers/shim/__main__.py").exists()
    page = [path.relative_to(FOLDER) for path in FOLDER.rglob("*.*")]
    assert Path("index.html") in page and all((tmp_path / "argosy/gateway/page" / name).exists() for name in page)
    code = (
        f"import sys; sys.path.insert(0, {str(tmp_path)!r}); import argosy.cli.main as m\n"
        "for load in m.COMMANDS.values(): load()\n"
        "print(m.__file__)"
    )
    done = subprocess.run([sys.executable, "-P", "-c", code], cwd="/", capture_output=True, text=True, check=True)
    assert done.stdout.startswith(str(tmp_path))


def test_the_wheel_brings_the_script_for_graphs_and_does_not_require_plotly(wheel: Path, tmp_path: Path) -> None:
    with zipfile.ZipFile(wheel) as archive:
        archive.extractall(tmp_path)
    (installed,) = metadata.distributions(path=[str(tmp_path)])
    assert not [text for text in installed.requires if text.startswith("plotly") and "extra" not in text]
    code = (
        "import os; from argosy.cli.console.libraries import find; print(os.path.abspath(find('/ui/vendor/plotly.js')))"
    )
    script = Path(subprocess.check_output([sys.executable, "-c", code], cwd=tmp_path, text=True).strip())
    assert script.is_relative_to(tmp_path)
    assert "plotly.js v" in script.read_text()[:100]
    assert "Permission is hereby granted" in script.with_name("plotly.LICENSE.txt").read_text()


def test_a_package_that_is_assembled_from_this_installation_has_the_script_for_graphs() -> None:
    program = package.runnable(package.own_program(), "amd64")
    assert program.keys() >= {*libraries.SCRIPTS.values(), "argosy/cli/vendor_files/plotly.LICENSE.txt"}
