"""The workflows in ``examples/ci``: GitHub's passes actionlint, and the scripts of both work against a real cluster.

``pipx``, ``apt-get`` and ``docker buildx create`` need the internet, so stand-ins note how they are called.
"""

from __future__ import annotations

import re
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import pytest
import yaml

from argosy.cli import examples
from argosy.cli.demo.lab.network import in_network

from .. import conda, docker_compose
from ..browser import chromium
from ..real.apps.project import RELEASE_S, Project
from ..real.cluster import argosy_command, environment
from ..real.ingress.test_route_options import login, users
from ..real.network import clients
from ..real.network.site import Site, missing, running_site
from ..waiting import PATIENCE_S, wait_until

FOLDER = examples.folder() / "ci"
PACKAGE = "https://files.test/argosy.whl"
#: Adds a service that is built, and that no branch changes.
OVERRIDE = """
services:
  worker:
    build: worker
    init: true
    restart: always
    command: [sleep, infinity]
    deploy: {update_config: {monitor: 1s}}
"""
pytestmark = pytest.mark.timeout(1800)


class _GitLabLoader(yaml.SafeLoader):
    """Reads ``!reference [JOB, KEY]`` as a tuple."""


_GitLabLoader.add_constructor("!reference", lambda loader, node: tuple(loader.construct_sequence(node)))


class Runner:
    """Runs the jobs of both systems on the site's client.  Each has only the secret that its workflow names."""

    def __init__(self, site: Site) -> None:
        self.site = site
        self.shop = Project(site, "counter", "shop")
        (self.shop.folder / "worker").mkdir()
        (self.shop.folder / "worker/Dockerfile").write_text("FROM argosy.test/musl:1\nRUN echo built >/version\n")
        (self.shop.folder / "compose.override.yaml").write_text(OVERRIDE)
        self.calls = site.folder / "calls"
        self._programs = site.folder / "bin"
        self._programs.mkdir()
        docker = f'[ "$1 $2" = "buildx create" ] || BUILDX_BUILDER= exec {shutil.which("docker")} "$@"'
        install = f'ln -sf {argosy_command()} "$(dirname "$0")/argosy"'
        for name, script in {"apt-get": "", "docker": docker, "pipx": install}.items():
            (self._programs / name).write_text(f'#!/bin/sh\n{script}\necho {name} "$@" >> {self.calls}\n')
            (self._programs / name).chmod(0o755)

    def commit(self, edition: str) -> str:
        """Commit a change of the site's text, and return the commit."""
        (self.shop.folder / ".env").write_text(f"EDITION={edition}\n")
        git = ["git", "-C", self.shop.folder, "-c", "user.name=Ann", "-c", "user.email=ann@example.test"]
        for words in (["init"], ["add", "."], ["commit", "-m", edition], ["rev-parse", "HEAD"]):
            done = subprocess.run([*git, *words], capture_output=True, text=True, check=True)
        return done.stdout.strip()

    def github(self, job: str) -> str:
        """Run a job for the pull request 7, and return its outputs."""
        workflow = yaml.safe_load((FOLDER / "github.yml").read_text())
        contexts = {"secrets.PREVIEW_CONTEXT": "previews.toml", "secrets.DEPLOY_CONTEXT": "ci.toml"}
        values = {name: (self.site.folder / file).read_text() for name, file in contexts.items()}
        values |= {"vars.ARGOSY_PACKAGE": PACKAGE, "github.event.number": "7"}
        temporary = self._begin()
        (outputs := temporary / "outputs").touch()
        for step in (step for step in workflow["jobs"][job]["steps"] if "run" in step):
            written = workflow["env"] | step.get("env", {})
            given = {
                name: re.sub(r"\$\{\{ (\S+) }}", lambda found: values[found[1]], text) for name, text in written.items()
            }
            self._run(step["run"], RUNNER_TEMP=str(temporary), GITHUB_OUTPUT=str(outputs), **given)
        return outputs.read_text()

    def gitlab(self, job: str) -> str:
        """Run a job for the merge request 7, and return its report."""
        pipeline = yaml.load((FOLDER / "gitlab.yml").read_text(), _GitLabLoader)
        lines = [*pipeline["default"]["before_script"]]
        for line in pipeline[job]["script"]:
            lines += pipeline[line[0]][line[1]] if isinstance(line, tuple) else [line]
        lines += pipeline[".build"]["after_script"] if ".build" in pipeline[job]["extends"] else []
        secret = {"DEPLOY_CONTEXT": "ci.toml"} if job == "production" else {"PREVIEW_CONTEXT": "previews.toml"}
        given = pipeline["variables"] | {name: str(self.site.folder / file) for name, file in secret.items()}
        script = "\n".join(lines).replace("/tmp/", f"{self._begin()}/")  # Each job has a container of its own.
        self._run(script, ARGOSY_PACKAGE=PACKAGE, CI_MERGE_REQUEST_IID="7", **given)
        report = self.shop.folder / "preview.env"
        return report.read_text() if report.exists() else ""

    def _begin(self) -> Path:
        """Forget what the last job has installed, and return an empty folder."""
        (self._programs / "argosy").unlink(missing_ok=True)
        shutil.rmtree(temporary := self.site.folder / "job", ignore_errors=True)
        temporary.mkdir()
        return temporary

    def _run(self, script: str, **variables: str) -> None:
        own = {
            "PATH": f"{self._programs}:/usr/bin:/bin",
            "ARGOSY_COMPOSE": str(docker_compose.program()),
            "DOCKER_HOST": "unix:///run/docker.sock",
            "DOCKER_CONFIG": str(self.site.folder / "docker"),
        }
        command = self.site.client.command(
            "env", f"PATH={own['PATH']}", "bash", "-eo", "pipefail", "-c", f"cd {self.shop.folder}\n{script}"
        )
        env = environment(self.site.folder / "runner", **own | variables)
        done = subprocess.run(
            command,
            env=env,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=RELEASE_S,
            check=False,
        )
        print(done.stdout, end="")
        assert done.returncode == 0

    def review(self, url: str) -> str:
        """Open a page in Chromium, which gives the password when it is asked for it."""
        hosts = {urlsplit(url).hostname or "": self.site[1].address}
        with in_network(self.site.client.process), chromium(hosts) as browser:
            page = browser.new_page(ignore_https_errors=True, http_credentials={"username": "ann", "password": "one"})
            page.goto(url, timeout=PATIENCE_S * 1000)
            return page.inner_text("body").strip()

    def visit(self, host: str, password: str = "") -> Any:
        """Count a visit through the ingress of each machine, and return the last status and page."""
        trust = self.site.trust()
        for machine in self.site.machines.values():
            with closing(clients.connect(self.site.client.process, machine.address, host, trust)) as connection:
                connection.request(
                    "POST", "/cgi-bin/visit", b"", {"Authorization": login(password)} if password else {}
                )
                response = connection.getresponse()
                answer = response.status, response.read().decode().strip()
        return answer


@pytest.fixture(scope="module")
def runner(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Runner]:
    """Do what the guide asks of the administrator."""
    with running_site(tmp_path_factory.mktemp("workflows"), voters=1, agents=1) as site:
        site.ok("--timeout", "150", "ingress", "enable")
        site.client.start_engine()
        made = Runner(site)
        made.commit("first")
        made.shop.deploy("--name=shop")
        wait_until("production", lambda: made.visit("counter.test")[0] == 200)
        (site.folder / "reviewers").write_text(":".join(users("one")[0]))
        site.ok("secret", "set", "shop.reviewers", "--file", "reviewers")
        site.ok("app", "previews", "shop", "--route", "web=*.example.net,password-secret=reviewers")
        site.ok("access", "grant", "previews", "--role", "operator", "--previews", "shop")
        site.ok("access", "grant", "ci", "--role", "operator", "--app", "shop")
        yield made


@pytest.mark.thorough("It downloads actionlint.")
def test_githubs_workflow_passes_actionlint() -> None:
    shellcheck = conda.program("shellcheck", "shellcheck", "shellcheck")
    command = [
        conda.program("actionlint", "actionlint", "actionlint"),
        "-shellcheck",
        shellcheck,
        FOLDER / "github.yml",
    ]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.thorough("It needs two machines with Docker, and rehearses.")
@pytest.mark.skipif(bool(missing()), reason=missing())
@pytest.mark.parametrize(("system", "host"), [("github", "pr-7.example.net"), ("gitlab", "mr-7.example.net")])
def test_a_branch_is_previewed_and_then_deployed(runner: Runner, system: str, host: str) -> None:
    run = getattr(runner, system)
    edition, _, visits = runner.visit("counter.test")[1].partition(" edition, ")
    later = f"{int(visits.split()[0]) + len(runner.site.machines)} visits"
    commit = runner.commit(system)
    assert run("preview").lower().endswith(f"url=https://{host}\n")
    preview = f"shop--{host.partition('.')[0]}"
    assert list(runner.site.json("app", "releases", preview)[-1]["changes"]) == [f"{preview}-web.service"]
    wait_until("the preview", lambda: runner.visit(host)[0] == 401)
    assert runner.visit(host, "one") == (200, f"{system} edition, {later}")
    assert runner.review(f"https://{host}/cgi-bin/visit?look") == f"{system} edition, {later}"
    assert runner.visit("counter.test") == (200, f"{edition} edition, {later}")
    run("remove-preview")
    assert runner.site.json("app", "previews", "shop") == []
    run("production")
    assert runner.visit("counter.test")[1].startswith(f"{system} edition")
    newest = runner.site.json("app", "releases", "shop")[-1]
    assert newest["who"] == "ci" and newest["rehearsal"] and commit in str(newest["commit"])
    assert f"pipx install --python python3.15 {PACKAGE}" in runner.calls.read_text()
