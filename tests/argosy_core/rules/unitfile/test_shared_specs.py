"""The instances of a template share one parsed file, and each gets exactly what parsing its own would give."""

from __future__ import annotations

import pytest

from argosy_core.rules.unitfile import dialect, parser
from argosy_core.rules.unitfile.draft import MachineSpecifiers

CONTAINER = "[Container]\nImage=example.test/web:1\nNetwork=a.network\nNetworkAlias=web\n{}\n[Network a.network]\n"
MACHINE = MachineSpecifiers(name="m7", memory=2**33, tasks=5000)
INSTANCES = ("1", "2", "other", "UPPER", "a:b", "x" * 70, "surge-3")
SHARED = (
    "",
    "ContainerName=fixed",
    "HostName=host",
    "NetworkAlias=systemd-web_2",
    "Network=b.network:alias=second\n[Network b.network]\nDisableDNS=true",
    "Environment=PASSWORD=a%%b",
    "Volume=data:/data",
    "[X-Argosy]\nStartAfter=db@.service\nSpread=machine",
)
DIFFERING = (
    "NetworkAlias=systemd-web_1",
    "Environment=NUMBER=%i",
    "Environment=HOST=%%%H",
    "Volume=data@.volume:/data",
    "[Unit]\nAfter=db@.service",
    "[Service]\nMemoryMax=50%",
    "[Service]\nMemoryMax=500‰",
    "[Service]\nTasksMax=100‱",
)


def _text(lines: str) -> str:
    return dialect.marked(CONTAINER.format(lines))


@pytest.mark.parametrize("lines", SHARED + DIFFERING)
def test_a_shared_spec_equals_the_instances_own(lines):
    for instance in INSTANCES[:4] if "@.volume" in lines else INSTANCES:
        unit = f"web@{instance}.service"
        assert parser.load_shared(unit, _text(lines), MACHINE) == parser.load(unit, _text(lines), MACHINE)[0]


def test_a_process_depends_on_the_instance_with_its_own_name():
    text = dialect.marked("[Unit]\nAfter=db@.service\n[Service]\nExecStart=/bin/web\n")
    assert parser.load_shared("web@2.service", text).related["After"] == ["db@2.service"]


@pytest.mark.parametrize("lines", SHARED)
def test_further_instances_are_not_parsed(lines, monkeypatch):
    parser.load_shared("web@1.service", _text(lines))
    monkeypatch.setattr(parser, "_read", None)
    assert parser.load_shared("web@200.service", _text(lines)).name.instance == "200"


def test_a_file_is_parsed_once(monkeypatch):
    spec = parser.load_shared("db.service", _text(""))
    monkeypatch.setattr(parser, "_read", None)
    assert parser.load_shared("db.service", _text("")) is spec


@pytest.mark.parametrize("lines", SHARED + DIFFERING)
def test_a_template_gets_its_own_spec(lines):
    own = parser.load("web@.service", _text(lines), MACHINE)[0]
    assert parser.load_shared("web@.service", _text(lines), MACHINE) == own


def test_a_template_and_its_instances_are_parsed_once_together(mocker):
    read = mocker.spy(parser, "_read")
    for unit in ("once@.service", "once@1.service", "once@2.service"):
        parser.load_shared(unit, _text(""))
    assert read.call_count == 1
