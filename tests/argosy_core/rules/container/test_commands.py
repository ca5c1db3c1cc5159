"""ExecStartPre= and the other commands in the [Service] of a container."""

from __future__ import annotations

from argosy_core.rules.service import Service
from argosy_core.rules.service_types import Arm
from argosy_core.rules.unitfile import parser

from .requests import UNIT, load, problems, text_of, warnings


def test_the_stop_timeout_of_the_container_does_not_shorten_them() -> None:
    service = Service(load("StopTimeout=3", "[Service]", "ExecStop=/bin/save"))
    service.adopt(True)
    assert Arm(90.0) in service.stop()


def test_what_cannot_work_is_named() -> None:
    assert "cannot be combined with ReloadCmd=" in str(problems("ReloadCmd=a", "[Service]", "ExecReload=/bin/b"))
    assert "is for processes" in str(problems("[Service]", "ExecStart=/bin/b"))
    assert "calls Podman" in str(warnings("[Service]", "ExecStartPre=-/usr/bin/podman pull a"))
    assert not warnings("[Service]", "Environment=A=/a", "UMask=077", "ExecStartPre=mkdir $A /srv/podman/a")


def test_an_empty_file_lacks_an_image_and_no_command() -> None:
    assert [problem.key for problem in parser.verify(UNIT, "[Container]\n", "web.container")[0]] == ["Image"]


def test_what_systemd_would_pass_over_gets_a_warning() -> None:
    text = text_of("[Unit]", "Foo=bar", "[Service]", "DynamicUser=foobar")
    unknown, unused = parser.check(UNIT, text)
    assert "Foo: accepted, and without effect" in unknown
    assert "DynamicUser: accepted, and without effect" in unused
    assert "did you mean Requires" in str(problems("[Unit]", "Requiers=a.service"))
