"""A user's copy of one of the folders in ``projects/``, deployed with the command line from a site's client."""

from __future__ import annotations

import json
import re
import shutil
import subprocess
from contextlib import closing
from pathlib import Path
from typing import Any

from ... import docker_compose
from ...waiting import PATIENCE_S, wait_until
from ..cluster import argosy_command, environment
from ..network.site import Site

#: Seconds for a whole release on a machine that is slow and busy.
RELEASE_S = 600.0


class Project:
    """``variables`` are the user's environment, as of the last deployment that succeeded."""

    def __init__(self, site: Site, source: str, name: str = "", **variables: str) -> None:
        self.site = site
        self.name = name or source
        self.folder = site.folder / self.name
        self.variables = variables
        shutil.copytree(Path(__file__).with_name("projects") / source, self.folder)

    def track_files(self) -> None:
        """Let Git track the present files, so that their edits are shipped without a question."""
        for words in (["init"], ["add", "--all"]):
            subprocess.run(["git", *words], cwd=self.folder, check=True, capture_output=True)

    def start(self, verb: str, *options: str, **variables: str) -> subprocess.Popen[str]:
        """Start ``argosy app VERB`` for the folder; its output and its errors go to one pipe, unless the output is JSON."""
        own = {
            "ARGOSY_CONTEXT": str(self.site.folder / "h1/context.toml"),
            "ARGOSY_COMPOSE": str(docker_compose.program()),
            "DOCKER_HOST": "unix:///run/docker.sock",  # of the client
            "DOCKER_CONFIG": str(self.site.folder / "docker"),
        }
        variables = environment(self.site.folder, **own | self.variables | variables)
        return subprocess.Popen(
            self.site.client.command(
                argosy_command(variables), f"--timeout={RELEASE_S}", "app", verb, self.name, *options
            ),
            env=variables,
            text=True,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE if "--json" in options else subprocess.STDOUT,
        )

    def run(self, status: int, verb: str, *options: str, **variables: str) -> str:
        """The output of ``argosy app VERB``, which must exit with ``status``."""
        actual, output, errors = self._finish(self.start(verb, *options, **variables))
        assert actual == status, output + errors
        return output

    def _finish(self, process: subprocess.Popen[str]) -> tuple[int, str, str]:
        """Wait for a command, and return its exit status, its output and its errors."""
        with process:
            try:
                output, errors = process.communicate(timeout=RELEASE_S + PATIENCE_S)
            finally:
                process.kill()
        return process.returncode, output, errors or ""

    def deploy(self, *options: str, **variables: str) -> str:
        output = self.run(0, "deploy", *options, **variables)
        self.variables |= variables
        return output

    def deploy_local_files(self, *options: str) -> str:
        """Deploy, and say yes to the local files that need a decision."""
        status, output, _ = self._finish(self.start("deploy", *options))
        if accepted := accepting_local_files(output):
            return self.deploy(*options, *accepted)
        assert status == 0, output
        return output

    def status(self) -> dict[str, Any]:
        return dict(json.loads(self.run(0, "status", "--json")))

    def machines(self) -> dict[str, str]:
        """The machine of each unit, by its name in the project."""
        return {self._short(row["unit"]): row["machine"] for row in self.status()["instances"]}

    def containers(self) -> dict[str, list[str]]:
        """The containers that the engines run, by the name of their unit in the project."""
        found: dict[str, list[str]] = {}
        for machine in self.site.machines.values():
            with closing(machine.engine()) as client:
                for container in client.containers():
                    if (unit := container["Labels"].get("argosy.unit", "")).startswith(f"{self.name}-"):
                        found.setdefault(self._short(unit), []).append(container["Id"])
        return found

    def shell(self, service: str, script: str) -> subprocess.CompletedProcess[str]:
        """Run a script in a service's container."""
        return self.site.inside(f"{self.name}-{service}", "sh", "-c", script)

    def read(self, service: str, script: str) -> str:
        """The output of a script, which is repeated until it succeeds."""
        done = wait_until(f"{script} in {service}", lambda: _succeeded(self.shell(service, script)))
        return done.stdout.strip()

    def answer(self, service: str, host: str) -> str:
        """The text with which ``probe serve`` at a host answers a service."""
        return self.read(service, f"probe get {host} 80").split()[0]

    def await_log(self, service: str, text: str) -> None:
        wait_until(f"{text} in the log of {service}", lambda: text in self.run(0, "logs", service))

    def _short(self, unit: str) -> str:
        return unit.removeprefix(f"{self.name}-").removesuffix(".service")


def accepting_local_files(refusal: str) -> list[str]:
    """Return the options with which a refusal offers to ship local files."""
    return [f"--accept={key}" for key in re.findall(r"'--accept (local-files:\S+)'", refusal)]


def _succeeded(done: subprocess.CompletedProcess[str]) -> subprocess.CompletedProcess[str]:
    if done.returncode:
        raise OSError(done.stderr)
    return done
