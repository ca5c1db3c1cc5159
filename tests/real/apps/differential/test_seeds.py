"""Containers see the same after ``argosy app deploy`` as after ``docker compose up``, or the plan says otherwise."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import pytest

from ....sim.seeds import few_of
from ....waiting import Timeout, wait_until
from ...network.site import Site
from ..project import Project
from .author import Author
from .verdict import Difference, differences, is_named
from .views import Containers, compose_on

pytestmark = [pytest.mark.timeout(1800)]


class Twins:
    """One project in two folders, because Compose's containers write to theirs."""

    def __init__(self, site: Site, seed: int) -> None:
        self._site, self._project = site, Project(site, "names", f"seed{seed}")  # the author replaces its file
        self._folder = site.folder / "compose" / self._project.name
        self._sides = [Containers(machine, self._project.name) for machine in (site.client, site[1])]
        self._known: set[Difference] = set()  # from earlier releases
        self._found: dict[Difference, bool] | None = None  # at the last look, with whether each is excused
        self.author = Author(seed, self._project.folder, self._folder)

    def release(self, number: int) -> list[Difference]:
        """Deploy both, and let them write; returns the new differences that the plan has not named."""
        plan = self._project.deploy("--name", self._project.name, "--verbose")
        print(plan)
        self._compose("up", "--build", "--wait", "--remove-orphans")
        with suppress(Timeout):  # a new server needs a moment to listen, and an old one to go
            wait_until("the same views", lambda: self._agree(plan))
        found, self._found = self._found, None
        assert found is not None, "Compose's containers do not work"
        self._known = {one for one in found if one.aspect != "process"}
        for side in self._sides:
            side.write(number)
        return sorted(one for one, is_excused in found.items() if not is_excused)

    def _agree(self, plan: str) -> bool:
        with ThreadPoolExecutor() as threads:
            compose, argosy = threads.map(lambda side: side.view(self.author.names), self._sides)
        if compose["web@1"]["name web"] != "web" or "EDITION=" not in compose["web@1"]["file /m/version"]:
            return False
        found = differences(compose, argosy)
        self._found = {one: one in self._known or is_named(one, plan, self.author.touched, argosy) for one in found}
        return all(self._found.values())

    def remove(self) -> None:
        self._compose("down", "--volumes", "--remove-orphans")
        self._project.run(0, "remove", "--volumes")

    def _compose(self, *words: str) -> None:
        compose_on(self._site.client, self._folder, *words)


@pytest.mark.parametrize("seed", few_of(range(11), 0))
def test_each_difference_from_compose_is_named_by_the_plan(site: Site, seed: int) -> None:
    twins, unnamed = Twins(site, seed), []
    try:
        for number, edits in enumerate(twins.author.releases(), 1):
            print(f"--- release {number}: {edits}")
            found = twins.release(number)
            print(*found, sep="\n")
            unnamed += found
    finally:
        twins.remove()
    assert not unnamed
