"""Files that only the dialect of 0.2.0 accepts are stored in it, so every version reads them alike."""

import pytest

from actors.images.pins import named_images, with_pins
from actors.operator.arguments import UnitFile
from argosy.control.rights import root_problem
from argosy_core.rules.images.names import CLUSTER
from argosy_core.rules.unitfile import parser, readings

SERVICE = "[Service]\nExecStart=/bin/true\n"
USER = "[Container]\nImage=app\n[Service]\nUser=nobody\n"
VARIABLES = SERVICE + "".join(f"Environment=A{number}=b\n" for number in range(1_001))
ANNOUNCE = SERVICE + "[X-Argosy]\nPort=http\nAnnounce=/services/%a\n"


@pytest.mark.parametrize("text", [USER, VARIABLES, ANNOUNCE], ids=["user", "variables", "announce"])
def test_it_is_accepted_with_a_warning(text: str) -> None:
    assert "read as in Argosy 0.2.0" in parser.check("a.service", text)[0]
    assert readings.to_store("a.service", text) == text


def test_it_keeps_its_meaning() -> None:
    assert len(parser.load("a.service", VARIABLES)[0].environment) == 1_001
    assert parser.load("a.service", ANNOUNCE, parser.OTHER_MACHINE)[0].announce == "/services/x86-64"


def test_its_image_is_pinned_like_any_other() -> None:
    """Otherwise machines would ask a registry for the tag of a pushed image."""
    file, pin = UnitFile("a.service", USER), f"{CLUSTER}/app@sha256:{'a' * 64}"
    text, _ = with_pins(file, named_images(file), lambda _: pin).merged()
    assert parser.load("a.service", readings.to_store("a.service", text))[0].container.image == pin


def test_an_ignored_user_is_not_unprivileged() -> None:
    assert "without effect" in parser.check("a.service", USER)[0]
    assert "root" in root_problem(parser.load("a.service", USER + "[Container]\nAddCapability=SYS_ADMIN\n")[0])


@pytest.mark.parametrize(
    "text",
    [USER + "ExecStartPre=/bin/true\n", ANNOUNCE + "Service=a\n", VARIABLES + "[Unit]\n" + "After=a\n" * 1_001],
    ids=["command on the machine", "newer key", "other limit"],
)
def test_nothing_else_is_accepted_with_it(text: str) -> None:
    assert parser.verify("a.service", text)[0]
