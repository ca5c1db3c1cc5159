"""What ``os build`` and ``os install`` say before they write anything."""

from __future__ import annotations

from pathlib import Path

import pytest
from click.testing import CliRunner

from argosy.cli.main import cli
from argosy.drivers.os_image import build, debian, installer, mirrors
from argosy.drivers.os_image.tools import ImageError


def stop(*_arguments: object) -> None:
    raise ImageError("it would write now")


@pytest.mark.parametrize("has_uefi", [True, False])
def test_install_first_says_that_the_disk_will_not_boot(
    has_uefi: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(installer, "FIRMWARE", tmp_path if has_uefi else tmp_path / "missing")
    monkeypatch.setattr(installer, "install", stop)
    words = ["os", "install", str(tmp_path / "disk"), "--system", __file__, "--user-data", "-"]
    output = CliRunner().invoke(cli, words, input="#cloud-config").output
    assert "it would write now" in output
    assert ("disk will not boot" in output) != has_uefi


@pytest.mark.parametrize(
    ("suites", "options", "first_line"),
    [
        (["bookworm", "bookworm-security"], [], "installing Debian 12"),
        (["bookworm", "bookworm-security"], ["--debian=13"], "installing Debian 13"),
        (["trixie"], [], "will lack Debian's latest security updates"),
        ([], [], "knows no mirror of Debian"),
        ([], ["--debian=13", "--system", __file__], "leave out --debian"),
    ],
)
def test_build_checks_the_sources_before_it_announces_a_release(
    suites: list[str], options: list[str], first_line: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(mirrors, "offered", lambda: [mirrors.Source("file:/debian", suite, "main") for suite in suites])
    monkeypatch.setattr(build, "require", lambda _tools: None)
    monkeypatch.setattr(debian, "build", stop)
    output = CliRunner().invoke(cli, ["os", "build", "--out", str(tmp_path / "a.img"), *options]).output
    assert first_line in output.splitlines()[0]
