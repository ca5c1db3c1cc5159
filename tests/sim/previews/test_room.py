"""A rehearsal evicts the previews whose room it needs, and no others."""

from __future__ import annotations

from pathlib import Path

import pytest

from argosy_core.rules.apps.clones import room
from argosy_core.rules.figures.board import Board
from argosy_core.rules.figures.values import MachineFigures, UnitFigures
from argosy_core.rules.storage.ledger import Ledger
from kernel.ports.protocols import Space

from ..journeys.site import Setting, open_site
from ..ports.volumes import SimVolumes
from .team import Team

GIB = 1 << 30
FIRST = "shop--pr-7"
SECOND = "shop--pr-8"


def lack_memory(team: Team, patch: pytest.MonkeyPatch, can_fit: bool) -> None:
    """Each preview takes 1 GiB, and 0.5 GiB are left beside the reserve."""

    def of_machine(*_: object) -> MachineFigures:
        used = (94.5 + len(team.site.containers.running())) * GIB
        return MachineFigures(memory_bytes=int(used), memory_total_bytes=100 * GIB)

    def of_unit(board: Board, machine: str, unit: str) -> UnitFigures:
        return UnitFigures(memory_bytes=3 * GIB if unit == "shop-web.service" and not can_fit else GIB)

    patch.setattr(Board, "machine", of_machine)
    patch.setattr(Board, "unit", of_unit)


def lack_disk(team: Team, patch: pytest.MonkeyPatch, can_fit: bool) -> None:
    """Each copy of the rows takes 19 bytes, and 10 are left beside the reserve."""

    def used() -> int:
        return sum(map(len, team.site.fleet.data["m1"].values()))

    if not can_fit:
        team.site.containers.write("shop", "grown " * 10)
    limit = room.disk_reserve(GIB) + used() + 10
    patch.setattr(SimVolumes, "space", lambda *_: Space(GIB, limit - used()))


def lack_storage(team: Team, patch: pytest.MonkeyPatch, can_fit: bool) -> None:
    """Each preview may need 2 GiB, and 1 GiB is left."""
    patch.setattr(Ledger, "used", lambda _, volume: GIB if can_fit or volume.name.startswith("shop--") else 3 * GIB)
    patch.setattr(Ledger, "spare", property(lambda _: 5 * GIB))


def rehearse(team: Team, status: int) -> str:
    team.write(2)
    with team.site.as_operator():
        return team.app("deploy", "shop", "--rehearse", status=status)


def live_previews(team: Team) -> list[str]:
    return [name for name in (FIRST, SECOND) if team.record(name).is_live]


@pytest.mark.parametrize("lack", [lack_memory, lack_disk, lack_storage])
def test_a_rehearsal_evicts_a_preview_only_if_it_can_fit(tmp_path: Path, lack) -> None:
    with open_site(tmp_path, Setting(1, has_storage=lack is lack_storage)) as site:
        team = Team(site, tmp_path)
        team.preview("pr-7")
        team.preview("pr-8")
        with pytest.MonkeyPatch.context() as patch:
            lack(team, patch, can_fit=False)
            refusal = rehearse(team, status=1)
        assert live_previews(team) == [FIRST, SECOND]
        assert "even without the previews" in refusal

        site.containers.write("shop", "of production")
        with pytest.MonkeyPatch.context() as patch:
            lack(team, patch, can_fit=True)
            assert "release 2 of shop is live" in rehearse(team, status=0)
        assert "a rehearsal of shop needed the room" in team.await_end(FIRST)
        assert team.answers("pr-8.previews.example") == SECOND


def test_a_preview_stays_if_its_room_is_of_no_use(team: Team, monkeypatch: pytest.MonkeyPatch) -> None:
    team.preview("pr-7")
    team.preview("pr-8")
    team.site.containers.write(FIRST, "")
    lack_disk(team, monkeypatch, can_fit=True)
    rehearse(team, status=0)
    assert live_previews(team) == [FIRST]
