"""Tables in a terminal."""

from __future__ import annotations

import pytest
from rich.console import Console

from argosy.cli.output import screen


@pytest.mark.parametrize(("width", "titles"), [(23, ["ADDRESS", "METADATA"]), (22, ["ADDRESS"])])
def test_empty_columns_are_dropped_before_values_are_cut(width: int, titles: list[str], monkeypatch) -> None:
    monkeypatch.setattr(screen, "console", console := Console(width=width, color_system=None))
    with console.capture() as printed:
        console.print(screen.table([["ADDRESS", "METADATA"], ["10.0.0.1:7001", "-"]]))
    head, row = printed.get().splitlines()
    assert head.split() == titles and "10.0.0.1:7001" in row


def test_the_names_in_the_first_column_are_not_cut(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(screen, "console", console := Console(width=80, color_system=None))
    with console.capture() as printed:
        console.print(screen.table([["UNIT", *["RESTARTS"] * 8], ["shop-web@2.service", *["0"] * 8]]))
    assert "shop-web@2.service" in printed.get()
