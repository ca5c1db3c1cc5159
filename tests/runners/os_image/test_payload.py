"""The files of Argosy in a system image."""

from __future__ import annotations

import tarfile
import tomllib
from pathlib import Path

import pytest

from runners.os_image import payload
from tests.test_tidy import ROOT


@pytest.mark.thorough
def test_an_image_has_argosy_and_what_it_requires(tmp_path: Path) -> None:
    """It has no development tools and no paths of this machine, and the archive is reproducible."""
    first, second = tmp_path / "first", tmp_path / "second"
    payload.write(first, 1767225600)
    payload.write(second, 1767225600)
    assert first.read_bytes() == second.read_bytes()
    with tarfile.open(first) as archive:
        entries = {entry.name: entry for entry in archive}
    assert entries["usr/bin/argosy"].mode == 0o755
    packages = {name.partition("site-packages/")[2].partition("/")[0] for name in entries}
    assert packages >= {"cli", "runners", "pykka", "cryptography", "click"}
    assert any(name.endswith("site-packages/cli/example_files/hello/hello@.service") for name in entries)
    of_plotly = {name.partition("site-packages/plotly/")[2] for name in entries} - {""}
    assert of_plotly == {"__init__.py", "package_data/plotly.min.js"}
    assert not packages & {"narwhals", "pytest", "mypy", "ruff", "tests"}
    assert not [name for name in entries if name.endswith(("direct_url.json", ".pyc", ".pth"))]


def test_all_packages_of_a_source_tree_are_known() -> None:
    wheel = tomllib.loads((ROOT / "pyproject.toml").read_text())["tool"]["hatch"]["build"]["targets"]["wheel"]
    assert list(payload.PACKAGES) == wheel["packages"]
