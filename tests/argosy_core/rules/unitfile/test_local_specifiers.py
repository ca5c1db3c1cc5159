"""Specifiers that only a unit's machine knows, and the rights that other machines check."""

from __future__ import annotations

import pytest

from argosy_core.rules.unitfile import parser, readings
from argosy_core.rules.unitfile.syntax import UnitFileError

SERVICE = "[Service]\nExecStart=/opt/%a/serve %v\n[X-Argosy]\nPort=http\n"
ARM = parser.MachineSpecifiers(kernel="6.1", architecture="arm64")


@pytest.mark.parametrize("letter", "avoM")
@pytest.mark.parametrize(
    ("key", "text"),
    [
        ("Keys", SERVICE + "Keys=/config/%X/ read\n"),
        ("Announce", SERVICE + "Announce=/services/%X\n"),
        ("Secret", SERVICE + "Secret=db-%X\n"),
        ("Secret", "[Service]\nEnvironment=A=%X\n[Container]\nImage=app\nSecret=db-${A}\n"),
        ("Image", "[Container]\nImage=%X.example/app\n"),
    ],
)
def test_no_right_depends_on_them(key: str, text: str, letter: str) -> None:
    text += "[Unit]\nCollectMode=inactive\n"  # in a file of 0.2.0, %a and %v are constants
    with pytest.raises(UnitFileError, match=f"{key}: must not depend on .*%{letter}"):
        parser.check("a.service", text.replace("%X", f"%{letter}"))


@pytest.mark.parametrize("text", [SERVICE + "Keys=/config/%H/ read\n", "[Container]\nImage=r.example/app:%a\n"])
def test_other_settings_may(text: str) -> None:
    assert parser.verify("a.service", text)[0] == []


def test_a_unit_that_0_2_0_stored_has_the_same_rights_on_every_machine() -> None:
    text = SERVICE + "Keys=/config/%a/%v/ read\nSecret=db-%a\nAnnounce=/services/%a\n"
    assert parser.load("a.service", text, ARM)[0] == parser.load("a.service", text)[0]


def test_a_submitted_file_gets_the_real_architecture() -> None:
    stored = readings.to_store("a.service", "[Service]\nExecStart=/opt/%a/serve\n")
    assert parser.load("a.service", stored, ARM)[0].exec_start[0].words == ("/opt/arm64/serve",)
