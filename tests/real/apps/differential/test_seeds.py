"""Containers see the same after ``argosy app deploy`` as after ``docker compose up``, or the plan says otherwise."""

from __future__ import annotations

import re
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import pytest

from ....sim.seeds import few_of
from ....waiting import Timeout, wait_until
from ...network.site import Site
from ..project import RELEASE_S, Project
from .author import Author
from .verdict import Difference, differences, is_named
from .views import Containers, compose_on

pytestmark = [pytest.mark.timeout(1800)]


class Twins:
    """One project in two folders, because Compose's containers write to theirs."""

    def __init__(self, site: Site, seed: int) -> None:
        self._site, self._project = site, Project(site, "names", f"seed{seed}")  # the author replaces its file
        self._folder = site.folder / "compose" / self._project.name
        self._sides: list[Containers] = []
        self._name = ""  # of the last release
        self._applications: list[str] = []
        self._owners = ""  # what earlier plans have said about owners, which also holds for later files
        self._known: set[Difference] = set()  # from earlier releases
        self._found: dict[Difference, bool] | None = None  # at the last look, with whether each is excused
        self.author = Author(seed, self._project.folder, self._folder)

    def release(self, number: int) -> list[Difference]:
        """Deploy both, and let them write; returns the new differences that the plan has not named."""
        name = self.author.project
        former_name = "" if name == self._name else self._name
        if name != self._name:
            self._begin(name)
        is_option = self.author.is_named_by_option
        needs_name = is_option or former_name  # A script that renames a project must confirm that with --name.
        plan = self._project.deploy_local_files(*(["--name", name] if needs_name else []), "--verbose")
        print(plan)
        self._owners += "".join(re.findall(r".* belongs to the user .*\n", plan))
        self._compose(*(["--project-name", name] if is_option else []), "up", "--build", "--wait", "--remove-orphans")
        with suppress(Timeout):  # a new server needs a moment to listen, and an old one to go
            wait_until("the same views", lambda: self._agree(plan + self._owners, former_name))
        found, self._found = self._found, None
        assert found is not None, "Compose's containers do not work"
        self._known = {one for one in found if one.aspect != "process"}
        spared = [(one.instance, one.aspect.split()[1]) for one in found if one.aspect.startswith("writes ")]
        for side in self._sides:
            side.write(number, spared)
        return sorted((one for one, is_excused in found.items() if not is_excused), key=str)

    def _begin(self, name: str) -> None:
        """Turn to the first name of the project, or to its next."""
        if self._name:
            self._compose("--project-name", self._name, "down", "--volumes", "--remove-orphans")
            if self.author.removes_first:
                self._remove(self._name)
        self._name = name
        self._applications.append(name)
        self._sides = [Containers(machine, name) for machine in (self._site.client, self._site[1])]
        self._owners = ""

    def _agree(self, plan: str, former_name: str) -> bool:
        with ThreadPoolExecutor() as threads:
            compose, argosy = threads.map(lambda side: side.view(self.author.names), self._sides)
        if compose["web@1"]["name web"] != "web" or "EDITION=" not in compose["web@1"]["file /m/version"]:
            return False
        if compose["broker@1"]["result setup"] != "done":
            return False
        for view in compose.values() if self.author.has_desktop else ():  # Docker Desktop shows the files' own modes.
            view |= {aspect: value.replace("646 ", "644 ") for aspect, value in view.items() if aspect[:5] == "mode "}
        self._found = {
            one: one in self._known or is_named(one, plan, self.author.touched, argosy, former_name)
            for one in differences(compose, argosy)
        }
        return all(self._found.values())

    def remove(self) -> None:
        self._compose("--project-name", self._name, "down", "--volumes", "--remove-orphans")
        for name in self._applications:
            self._remove(name, "--volumes")

    def _remove(self, name: str, *options: str) -> None:
        self._site.ok(f"--timeout={RELEASE_S}", "app", "remove", name, *options)

    def _compose(self, *words: str) -> None:
        compose_on(self._site.client, self._folder, *words)


@pytest.mark.parametrize("seed", few_of(range(11), 0, found=[35]))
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
