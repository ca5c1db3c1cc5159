"""An application's operator cannot promise the whole storage to itself."""

from __future__ import annotations

from actors.operator.command import Command
from argosy.control.access import FromToken
from kernel.sim import Faults, World

from ..apps.shop import arguments, container
from .volume_site import VolumeSite


def test_only_administrators_give_an_application_more_than_half_of_the_room() -> None:
    def release(size: str) -> dict[str, object]:
        more = f"VolumeStorage=shop.data block size={size}\n[Container]\nVolume=shop.data:/data\n"
        return arguments({"db": container("1", more)})

    def refusal(size: str) -> str:
        message = FromToken(token, "here", Command("app.plan", release(size)))
        answer = site.fleet.leader().host.control.ask(message, block=False)
        site.wait(lambda: answer.done)
        return str(answer.error or "")

    with World(1, Faults()) as world:
        site = VolumeSite(world, before=lambda fleet: setattr(fleet, "has_engines", True))
        token = site.fleet.do("access.grant", name="ci", role="operator", applications=["shop"])["token"]
        assert refusal("2G") == ""
        assert "would have 3G of the storage's 4G" in refusal("3G")
        site.fleet.do("app.deploy", **release("3G"))
        site.wait(lambda: site.where("shop-db"))
        world.run(5)
        assert refusal("3G") == ""
