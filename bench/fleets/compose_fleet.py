"""A hollow fleet with the private network, names and routes, and the Compose applications that it runs."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path

import msgspec

from argosy_core.rules.network.attachments import Attachment

from ..waiting import until
from .compose_child import INGRESSES_VARIABLE, ROSTER_FILE, SURVEY, Survey, survey_file
from .hollow_apps import EDGE, Application, deploy_arguments
from .hollow_fleet import OPERATORS, START_S, HollowFleet
from .roster import Roster

#: Seconds between two looks at the journals, which cost the voters nothing.
_LOOK_S = 0.1
#: Seconds between two surveys of routes and names.
_SURVEY_S = 0.25
#: Seconds that a voter has for one command.
_COMMAND_S = 120.0
#: No further deployment begins while those in progress have so many containers.  The machines share two processors, and
#: would otherwise spend them on reloading their rules for a trickle of starts.
STARTING_MAX = 500


class ComposeFleet(HollowFleet):
    """The processes, and the applications that were deployed."""

    child = "bench.fleets.compose_child"

    def __init__(self, folder: Path, hollow: int, ingresses: int, say: Callable[[str], None]) -> None:
        super().__init__(folder, hollow, 1.0, say)
        self.variables[INGRESSES_VARIABLE] = str(ingresses)
        self.applications: dict[str, Application] = {}

    def enable_features(self, patience_s: float) -> None:
        """Enable the private network and the ingress, and wait until the machines have them."""
        self.ask("network.enable", None, _COMMAND_S, no_block=True)

        def is_connected() -> bool:
            states = [row["state"] for row in self.ask("network.status", None, _COMMAND_S)]
            self.progress(f"{states.count('ready'):,} machines are in the private network")
            return set(states) == {"ready"}

        until("the private network", is_connected, patience_s, 2.0)
        self.ask("ingress.enable", None, _COMMAND_S, machine_metadata=[f"{EDGE}=yes"], within=_COMMAND_S - 10)

    def deploy(self, applications: Mapping[str, Application], voter: int, patience_s: float) -> None:
        """Deploy several applications at a time, and wait until all deployments have ended."""
        waiting, running = deque(applications), list[str]()
        self.applications.update(applications)

        def has_ended(name: str) -> bool:
            return self.journals.releases.get(name, 0) >= applications[name].release

        def advance() -> bool:
            self.journals.read()
            if self.journals.failed_releases:
                raise RuntimeError(f"a release has failed: {self._failure(self.journals.failed_releases[0])}")
            running[:] = [name for name in running if not has_ended(name)]
            self.progress(f"{len(applications) - len(waiting) - len(running):,} applications are deployed")
            starting = sum(applications[name].containers for name in running)
            if waiting and len(running) < OPERATORS and starting < STARTING_MAX:
                running.append(name := waiting.popleft())
                arguments = deploy_arguments(name, applications[name])
                command = partial(self.ask, "app.deploy", voter, _COMMAND_S, **arguments)
                until(f"app deploy {name}", command, START_S, 1.0)  # repeated after a timeout, as an operator would
            return not running

        until("the deployments", advance, patience_s, _LOOK_S)

    def _failure(self, name: str) -> str:
        return f"{name}: {self.ask('app.releases', None, _COMMAND_S, name=name)[-1]['reason']}"

    def await_traffic(self, patience_s: float) -> None:
        """Wait until the routes of each ingress and the names of each machine lead to exactly the containers."""
        wanted = sum(application.containers for application in self.applications.values())
        known: list[Attachment] = []
        roster_file = self.folder / ROSTER_FILE
        roster_file.write_bytes(msgspec.json.encode(Roster()))

        def is_complete() -> bool:
            surveys = self._surveys()
            containers = [container for survey in surveys for container in survey.containers]
            self.progress(f"waiting for the routes and names of {len(containers):,} of {wanted:,} containers")
            if containers != known:
                known[:] = containers
                roster_file.write_bytes(msgspec.json.encode(Roster.of(containers)))
                return False
            return len(containers) == wanted and all(survey.is_current for survey in surveys)

        until("routes and names", is_complete, patience_s, _SURVEY_S)

    def _surveys(self) -> list[Survey]:
        files = [survey_file(self.journal_of(part)) for part in range(len(self.shares))]
        for file, (_, process) in zip(files, self.shares, strict=True):
            file.unlink(missing_ok=True)
            assert process.stdin is not None
            process.stdin.write(SURVEY + b"\n")
            process.stdin.flush()
        return [msgspec.json.decode(until("a survey", file.read_bytes, START_S), type=Survey) for file in files]

    def await_health(self, patience_s: float) -> None:
        """Wait until ``app list`` says that all applications run."""

        def all_run() -> bool:
            rows = self.ask("app.list", None, _COMMAND_S)
            if ailing := [row for row in rows if row["state"] != "running"]:
                raise ValueError(f"{len(ailing)} applications do not run, such as {ailing[0]}")
            return len(rows) == len(self.applications)

        until("healthy applications", all_run, patience_s, 5.0)
