"""A unit that a deployment has yet to replace leaves the new files in their volume when it starts."""

from __future__ import annotations

import pytest

from actors.agent.messages import AgentRange, AgentStream, WantedWatch
from argosy_core.rules.apps.records import APPS
from argosy_core.rules.files import layout
from transport.router import FromAgent

from ...images.yard import Yard
from ...security.test_secrets import _answer
from ..test_rights import CONTAINER, deploy, yard  # noqa: F401


@pytest.mark.parametrize("machine", ["m1", "a1"])
def test_an_old_unit_brings_no_files_while_a_release_goes_forward(yard: Yard, machine: str) -> None:  # noqa: F811
    text = CONTAINER.format("x:1") + "Volume=code:/code\n[X-Argosy]\nFile=code,target=/code,mount=sync\n"
    text += f"[X-Fleet]\nMachineID={machine}\n"

    def brings_files(unit: str) -> bool:
        done = yard.run("unit", "restart", unit)
        assert done.exit_code == 0, done.output
        return list(yard.fleet.folders[machine][f"{unit}.service"][1]) == [layout.slot(0)]

    assert not deploy(yard, "shop", {"web.container": text, "old.container": text, "code/main": "1"})
    assert brings_files("shop-old")
    slow = text.replace("monitor 0s", "monitor 100s")
    assert not deploy(yard, "shop", {"web.container": slow, "code/main": "2"}, "--no-block")
    yard.world.run(5)
    assert list(yard.fleet.folders[machine]["shop-web.service"][1]) == [layout.slot(0)]
    assert not brings_files("shop-old")
    yard.run("app", "rollback", "shop")
    assert brings_files("shop-old")


def test_an_agent_reads_neither_other_applications_nor_the_history_of_its_own(yard: Yard) -> None:  # noqa: F811
    def answer(message: object) -> str:
        return str(_answer(yard.world, yard.machines["m1"].host.desk, FromAgent("a1", message)))

    for application, machine in (("shop", "a1"), ("blog", "m1")):
        text = CONTAINER.format("x:1") + f"[X-Argosy]\nFile=main\n[X-Fleet]\nMachineID={machine}\n"
        assert not deploy(yard, application, {"web.container": text, "main": "1"})
    assert '{"releases":[]}' in answer(AgentRange(APPS + b"shop", None, 0))
    assert "has files of blog" in answer(AgentRange(APPS + b"blog", None, 0))
    assert "not watch it" in answer(AgentStream(0, 1, 0, [WantedWatch(1, APPS + b"shop", None, 1)]))
