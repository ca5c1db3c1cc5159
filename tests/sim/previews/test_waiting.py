"""The job of a pull request succeeds although production is deployed at the same time."""

from __future__ import annotations

import pytest

from actors.operator.command import Command
from argosy.control.access import FromUser
from argosy.control.handlers.clones.copying import Copy
from kernel.errors import Exit

from ..journeys.project import CRASHES, image_of
from .team import HOST, PREVIEW, Team


def begin_release(team: Team, **web: object) -> None:
    """Begin a release of production that is watched for 25 s, and check out the branch again."""
    team.write(2, deploy={"update_config": {"monitor": "25s"}}, **web)
    team.app("deploy", "shop", "--no-block")
    team.write(1)


@pytest.mark.parametrize(("image", "live"), [(image_of(2), 2), (image_of(3, CRASHES), 1)], ids=["good", "failing"])
def test_a_new_preview_waits_for_the_release_of_production(team: Team, image: str, live: int) -> None:
    team.site.publish(image)
    begin_release(team, image=image)
    output = team.preview()
    assert output.count("waiting for the end of release 2 of shop") == 1
    assert output.splitlines()[-1] == f"https://{HOST}"
    assert team.record().release == live
    assert team.answers() == PREVIEW


def test_an_existing_preview_does_not_wait(team: Team) -> None:
    team.preview()
    begin_release(team)
    team.write(2)
    assert "waiting for the end" not in team.preview()
    assert not team.site.ask("app.releases", {"name": "shop"})[-1]["ended"]


def test_the_timeout_ends_the_wait(team: Team) -> None:
    begin_release(team)
    with team.in_pull_request():
        done = team.site.run("--timeout=5", "app", "deploy", "shop", "--preview=pr-7", cwd=team.folder)
    assert done.exit_code == Exit.TIMED_OUT
    assert "the preview pr-7 was not made, because release 2 of shop has not ended" in done.output


def test_a_copy_is_repeated_if_a_release_overtakes_it(team: Team, monkeypatch: pytest.MonkeyPatch) -> None:
    team.write(2)
    team.app("deploy", "shop")
    switch = Copy._switch

    async def roll_back_first(copy: Copy, volume: str) -> None:
        monkeypatch.setattr(Copy, "_switch", switch)
        command = FromUser("root", Command("app.rollback", {"name": "shop"}))
        team.site.fleet.leader().host.control.ask(command, block=False)
        await copy._call.actor.sleep(1)
        await switch(copy, volume)

    monkeypatch.setattr(Copy, "_switch", roll_back_first)
    assert "shop has changed during the copy, so that will be repeated" in team.preview()
    assert team.record().release == 3
    assert team.answers() == PREVIEW
