"""The files of Argosy in a system image."""

from __future__ import annotations

import tarfile
import tomllib
from pathlib import Path

from argosy.drivers.os_image import payload, persistence
from tests.test_tidy import ROOT


def test_the_tree_is_archived_reproducibly_with_a_mount_for_each_folder(tmp_path: Path) -> None:
    for name in ("first", "second"):
        payload.write(tmp_path / name, 1767225600)
    assert (tmp_path / "first").read_bytes() == (tmp_path / "second").read_bytes()
    with tarfile.open(tmp_path / "first") as archive:
        for program in ("usr/bin/argosy", "etc/shadow-maint/useradd-post.d/argosy"):
            assert archive.getmember(program).mode == 0o755
        for folder in persistence.FOLDERS:
            unit = archive.extractfile(f"usr/lib/systemd/system/{folder}.mount")
            assert unit is not None
            assert f"What=/{persistence.STORE}/{folder}\nWhere=/{folder}\n" in unit.read().decode()


def test_argosys_files_have_no_tests_and_no_paths_of_this_machine() -> None:
    names = dict(payload.own_files()).keys()
    assert names >= {"argosy/cli/main.py", "argosy/cli/example_files/hello/hello@.service"}
    assert not [
        name for name in names if name.startswith("tests/") or name.endswith(("direct_url.json", ".pyc", ".pth"))
    ]


def test_all_packages_of_a_source_tree_are_known() -> None:
    wheel = tomllib.loads((ROOT / "pyproject.toml").read_text())["tool"]["hatch"]["build"]["targets"]["wheel"]
    assert list(payload.PACKAGES) == wheel["packages"]
