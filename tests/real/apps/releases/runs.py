"""Releases the new version of a project under Compose or under Argosy, and finds out how that ends."""

from __future__ import annotations

import json
import os
import re
import shutil
import signal
import subprocess
import threading
from abc import ABC, abstractmethod
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from http.client import HTTPConnection
from typing import Any

import docker

from argosy.cli.demo.lab.network import in_network
from argosy_core.rules.troubles.kinds import Check

from .... import docker_compose
from ....sim.releases.projects import Visits
from ....waiting import PATIENCE_S, wait_until
from ...cluster import run_argosy
from ...network import clients
from ...network.machine import Machine, child_of
from ...network.site import ENGINE, Site
from ..project import RELEASE_S, Project
from . import images
from .files import DEADLINE_S, PORT, Trial, compose_file
from .images import NAME, PASSWORD
from .timeline import Timeline

#: The seconds after which a visitor gives up.
_VISITOR_S = 30
_QUERIES = {
    "postgres": ["psql", f"--username={NAME}", "--no-align", "--tuples-only", "--command"],
    "mariadb": ["mariadb", f"--password={PASSWORD}", NAME, "--skip-column-names", "--execute"],
}


class Run(ABC):
    """One trial on one engine."""

    def __init__(self, site: Site, machine: Machine, trial: Trial) -> None:
        self.site = site
        self.machine = machine
        self.trial = trial
        self.timeline = Timeline(machine, trial.application)
        #: The longest that a release may take: its migration, three deadlines, and the way back.
        self.release_s = trial.migration_s + 3 * DEADLINE_S + PATIENCE_S
        self._answers: dict[str, str] = {}

    @staticmethod
    @abstractmethod
    def prepare(site: Site) -> None:
        """Do what all runs of this kind need once."""

    @abstractmethod
    def start_deployment(self, version: str) -> subprocess.Popen[str]:
        """Start the command that deploys the version "old" or "new"."""

    @abstractmethod
    def remove(self) -> None:
        """Remove the containers and the data."""

    @abstractmethod
    def connect(self) -> HTTPConnection:
        """Open a visitor's connection."""

    def deploy(self, version: str) -> int:
        """Deploy a version, and return the command's exit status."""
        self.timeline.note("test", f"deploys the {version} version")
        with self.start_deployment(version) as command:
            reader = threading.Thread(target=self._note_output, args=(command,))
            reader.start()
            try:
                seconds = self.release_s if version == "new" else RELEASE_S
                wait_until("the end of the command", lambda: self._has_ended(command), seconds, look_s=0.5)
            finally:
                if command.poll() is None:
                    os.kill(child_of(command), signal.SIGKILL)
                reader.join(PATIENCE_S)
        self.timeline.note("command", f"exits with {command.returncode}")
        return command.returncode

    def _has_ended(self, command: subprocess.Popen[str]) -> bool:
        self.assert_migration_not_cut_off()
        return command.poll() is not None

    def _note_output(self, command: subprocess.Popen[str]) -> None:
        for line in command.stdout:
            if line.strip():
                self.timeline.note("command", line.rstrip())

    def visit(self, path: str = "/") -> str:
        """Return the version that answers, or what a visitor gets instead."""
        try:
            with closing(self.connect()) as connection:
                connection.request("GET", path)
                response = connection.getresponse()
                answer = response.read().decode() if response.status == 200 else f"status {response.status}"
        except clients.FAILURES as error:
            answer = type(error).__name__
        if self._answers.get(path) != answer:
            self._answers[path] = answer
            self.timeline.note("visitor", f"GET {path}: {answer}")
        return answer

    def containers(self, role: str) -> list[dict[str, Any]]:
        """Return the running containers of a role, such as "db" or "old web"."""
        with closing(self.machine.engine()) as engine:
            return list(engine.containers(filters={"label": [f"trial={self.trial.application}", f"role={role}"]}))

    def is_up(self, version: str) -> bool:
        """Whether a version serves the pages, and its worker and all of its replicas have finished their start."""
        found = self.containers(f"{version} web") + self.containers(f"{version} worker")
        if len(found) != self.trial.replicas + 1 or self.visit() != version:
            return False
        with suppress(docker.errors.NotFound):
            return all((self.machine.process_of(one["Id"]) / "root/tmp/up").exists() for one in found)
        return False

    def state_of_migration(self) -> str:
        (database,) = self.containers("db")
        query = [*_QUERIES[self.trial.engine], "select state from migration"]
        return self.machine.ok("docker", "exec", database["Id"], *query).strip()

    def assert_migration_not_cut_off(self) -> None:
        """Fail early if the timeline shows it. The database's state would show it only after a long wait."""
        entries = self.timeline.entries()
        migrators = {entry.source for entry in entries if entry.text == "says: the migration begins"}
        if any(entry.source in migrators and entry.text.startswith("exits") for entry in entries):
            has_ended = any(entry.text == "says: the migration has ended" for entry in entries)
            assert has_ended or self.state_of_migration() == "done", "the migration was cut off"

    def await_end_of_migration(self, states: tuple[str, ...] = ("done",)) -> None:
        def has_ended() -> bool:
            self.assert_migration_not_cut_off()
            return self.state_of_migration() in states

        if self.trial.project.migrates:
            wait_until("the end of the migration", has_ended, self.release_s, look_s=3)


class ComposeRun(Run):
    """Compose has the engine of the site's client."""

    def __init__(self, site: Site, trial: Trial) -> None:
        super().__init__(site, site.client, trial)
        self._file = site.folder / f"{trial.application}.compose.json"

    @staticmethod
    def prepare(site: Site) -> None:
        site.client.start_engine(ENGINE)
        images.load(site.client)

    def start_deployment(self, version: str) -> subprocess.Popen[str]:
        self._file.write_text(json.dumps(compose_file(self.trial, version)))
        return subprocess.Popen(
            self.machine.command(*self._compose("up", "--detach")),
            text=True,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
        )

    def remove(self) -> None:
        self.machine.ok(*self._compose("down", "--volumes", "--timeout=0"))

    def connect(self) -> HTTPConnection:
        for container in self.containers("new web") + self.containers("old web"):
            for network in container["NetworkSettings"]["Networks"].values():
                if network["IPAddress"]:
                    connection = HTTPConnection(network["IPAddress"], PORT, _VISITOR_S)
                    with in_network(self.machine.process):
                        connection.connect()
                    return connection
        raise ConnectionRefusedError

    def _compose(self, *words: str) -> list[str]:
        program = ["env", "DOCKER_HOST=unix:///run/docker.sock", str(docker_compose.program())]
        return [*program, "--progress=quiet", f"--file={self._file}", *words]


class ArgosyRun(Run):
    """A Compose file cannot shorten the deadline. So Argosy converts it, and the new units get that one setting."""

    def __init__(self, site: Site, trial: Trial) -> None:
        super().__init__(site, site[1], trial)
        # The command line would push the images of Compose's engine, although the machine has them too.
        self._project = Project(site, "generated", trial.application, DOCKER_HOST=f"unix://{site.folder}/no-engine")

    @staticmethod
    def prepare(site: Site) -> None:
        site.ok("--timeout", "150", "ingress", "enable")
        images.load(site[1])

    def start_deployment(self, version: str) -> subprocess.Popen[str]:
        folder = self._project.folder
        shutil.rmtree(folder)
        source = self.site.folder / f"{self.trial.application}.source" / "compose.yaml"
        source.parent.mkdir(exist_ok=True)
        source.write_text(json.dumps(compose_file(self.trial, version)))
        words = ("app", "convert", str(source), f"--out={folder}")
        done = run_argosy(self.site.folder, *words, ARGOSY_COMPOSE=str(docker_compose.program()))
        assert done.returncode == 0, done.stdout + done.stderr
        for unit in folder.glob("*.container") if version == "new" else ():
            if unit.stem != "db":
                unit.write_text(_with_short_deadline(unit.read_text()))
        return self._project.start("deploy")

    def remove(self) -> None:
        """A refusal is ignored, because it would hide the trial's own failure."""
        self.site.argosy("app", "remove", self.trial.application, "--volumes", "--no-block")

    def connect(self) -> HTTPConnection:
        host = f"{self.trial.application}.test"
        return clients.connect(self.site.client.process, self.machine.address, host, seconds=_VISITOR_S)

    @contextmanager
    def visitors(self) -> Iterator[None]:
        """Keep asking for what the project's visitors ask for."""
        visits = self.trial.project.visits
        pauses = [] if visits is Visits.NONE else [("/", 2)] * 4
        if visits is Visits.PAGES_AND_FILE:
            pauses.append(("/favicon.ico", 10))
        have_left = threading.Event()

        def keep_visiting(path: str, pause_s: float) -> None:
            while not have_left.wait(pause_s):
                self.visit(path)

        for arguments in pauses:
            threading.Thread(target=keep_visiting, args=arguments, daemon=True).start()
        try:
            yield
        finally:
            have_left.set()

    def alerts(self) -> list[str]:
        """Return the critical problems of the application. Argosy sends those to its targets of notifications."""
        skipped = (f"--skip={check}" for check in Check if check not in (Check.UNITS, Check.NETWORK))
        problems = json.loads(self.site.argosy("doctor", "--json", *skipped).stdout)["problems"]
        own = [one for one in problems if self.trial.application in one["id"] and one["severity"] == "critical"]
        for problem in own:
            self.timeline.note("doctor", f"{problem['id']}: {problem['summary']}")
        return [problem["id"] for problem in own]


def _with_short_deadline(unit: str) -> str:
    changed, count = re.subn(r"(?m)^Update=", f"Update=deadline {DEADLINE_S}s, ", unit)
    return changed if count else f"{unit}\n[X-Argosy]\nUpdate=deadline {DEADLINE_S}s\n"
