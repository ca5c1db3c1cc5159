"""Files with the credentials of providers."""

from __future__ import annotations

from pathlib import Path

import pytest

from argosy.cli.commands.traffic.ingress_steering import read_credentials


def test_a_comment_after_a_value_gets_a_warning_without_the_value(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    text = '\n # a # b\nauth_username=hunter2  # office\nauth_token=a#b\nauth_secret="a #b"\nauth_key="a" # old\n'
    (tmp_path / "dns").write_text(text)
    with (tmp_path / "dns").open("rb") as file:
        assert read_credentials(file) == text.strip()
    first, second = capsys.readouterr().err.splitlines()
    assert "line 3 has a #" in first and "line 6 has a #" in second and "hunter2" not in first
