"""Two simulated servers, of which the standby takes over.  The test stands in for its host's recovery of the store."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import msgspec
import pytest

from actors.operator.verbs.backups import standby as verbs
from actors.standby.first_writes import first_writes
from argosy.control.handlers.backup import takeovers
from argosy.host.recovery.store import forget_machines
from argosy_core.rules.standby.takeover import Choices, Plan, Progress, Row, ordered
from argosy_core.store.restore import refound

from ..journeys import project
from ..journeys.backups import ADDRESS
from ..journeys.project import FILES, ROWS, SERVER
from ..journeys.site import Setting, Site, open_site

ON_FIRST = {"deploy": {"placement": {"constraints": ["node.hostname == m1"]}}}


def shop(version: int = 1, **more: dict[str, Any]) -> dict[str, Any]:
    """Return the services of a database, its migration, and a web server with uploads."""
    image = project.image_of(version)
    return {
        "db": {"image": project.DATABASE, "volumes": [f"rows:{ROWS}"], **SERVER},
        "migrate": {"image": image, "depends_on": ["db"]},
        "web": {
            "image": image,
            "volumes": [f"up:{FILES}"],
            "depends_on": {"migrate": {"condition": "service_completed_successfully"}},
            "x-argosy": {"route": [project.HOST]},
            **SERVER,
        },
        **more,
    }


def database(**more: Any) -> dict[str, Any]:
    return {"db": {"image": project.DATABASE, "volumes": [f"rows:{ROWS}"], **SERVER, **more}}


class Servers:
    """m1 is the only voter, and gets all that is deployed until :meth:`settle`."""

    def __init__(self, site: Site, folder: Path) -> None:
        self.site, self._folder = site, folder
        self.first, self.standby = "m1", "m2"
        for image in (project.DATABASE, *map(project.image_of, range(3))):
            site.publish(image)
        site.ask("secret.set", {"name": "restic-password", "value": b"made-up"})
        site.ok("machine", "drain", "m2", "--no-block")

    def deploy(self, name: str, services: dict[str, Any], *options: str) -> None:
        (self._folder / name).mkdir(exist_ok=True)
        content = {"services": services, "volumes": {"rows": {}, "up": {}}}
        (self._folder / name / "compose.yaml").write_text(json.dumps(content))
        self.site.ok("app", "deploy", name, *options, cwd=self._folder)

    def back_up(self, name: str, text: str = "saved") -> None:
        self.site.containers.write(name, text)
        self.site.ok("app", "backup", name, ADDRESS)
        self.site.containers.write(name, "later")

    def settle(self) -> None:
        """Make the other server a standby, and let it copy the backups."""
        self.site.ok("machine", "undrain", self.standby)
        self.site.ok("cluster", "voters", "--demote", self.standby)
        self.site.world.run(12)

    def lose_first(self) -> None:
        self.site.machines[self.first].crash(is_silent=True)
        self.site.world.run(3)

    def plan(self, **choices: Any) -> Plan:
        """Return the plan with its groups, which clients do not get."""
        made = []
        plan = takeovers.plan

        async def keeping(*arguments: Any) -> Plan:
            made.append(await plan(*arguments))
            return made[0]

        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(takeovers, "plan", keeping)
            shown = self._fetch(verbs.TAKEOVER_PLAN.query(Choices(**choices)))
        assert ADDRESS.encode() not in msgspec.json.encode(shown.groups) and shown.digest == made[0].digest
        return made[0]

    def order(self, **choices: Any) -> Plan:
        plan = self.plan(**choices)
        assert not plan.undecided
        machine = self.site.machines[self.standby]
        store = machine.host.raft.view.store
        machine.crash(power=False)
        forget_machines(store, self.standby)
        for command in first_writes(store, ordered(plan, "root", machine.wall())):
            store.apply(store.log_time_ms, command)
        machine.disk._files.clear()
        machine.disk.install(*refound(store, self.standby, self.site.fleet.members[self.standby]))
        machine.start()
        return plan

    def bring_back(self) -> None:
        """Let the lost server join as the standby, without its state and its data."""
        self.first, self.standby = self.standby, self.first
        fleet = self.site.fleet
        self.site.machines[self.standby].disk._files.clear()
        fleet.data[self.standby].clear()
        fleet.founders = frozenset({self.first})
        fleet.join(self.standby)
        self.site.world.run(20)

    def _fetch(self, query: Any) -> Any:
        return query.read(self.site.ask(query.command.verb, query.command.args))

    def progress(self) -> Progress | None:
        return self._fetch(verbs.TAKEOVER_STATUS.query()).progress

    def retry(self, **choices: Any) -> dict[str, Row]:
        self._fetch(verbs.TAKEOVER_RETRY.query(Choices(**choices)))
        return self.finish()

    def finish(self, meanwhile: Callable[[], object] = lambda: None, seconds: int = 20) -> dict[str, Row]:
        """Follow the takeover to its end, and return its rows by name."""
        end = self.site.world.now + seconds
        while True:
            self.site.world.run(0.25)
            if (progress := self.progress()) is not None and progress.ended_at:
                return {row.name: row for row in progress.rows}
            assert self.site.world.now < end, progress
            meanwhile()

    def data(self, name: str) -> dict[str, str]:
        """Return the last word that the running services of an application see in each of their mounts."""
        return {target: data.decode().rpartition(" ")[2] for target, data in self.site.containers.read(name).items()}


@contextmanager
def open_servers(folder: Path) -> Iterator[Servers]:
    with open_site(folder, Setting(8, machines=2)) as site:
        yield Servers(site, folder)
