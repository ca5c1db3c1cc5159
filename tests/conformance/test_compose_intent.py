"""A deployment has what its author meant, or says where it differs.  Files are read with the real Docker Compose."""

from __future__ import annotations

from pathlib import Path

import pytest

from argosy.cli.apps.projects.compose import read_compose, read_translator
from argosy_core.rules.apps.deployed import Deployed
from argosy_core.rules.apps.project import ProjectError

from .. import docker_compose
from ..argosy_core.rules.compose.projects import notes

pytestmark = pytest.mark.xdist_group("compose")


@pytest.fixture(autouse=True)
def _program(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("ARGOSY_COMPOSE", str(docker_compose.program()))


def write(folder: Path, files: dict[str, str]) -> Path:
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
    return folder


def with_secret(name: str, variable: str = "TOKEN") -> str:
    return f"services: {{{name}: {{image: a, secrets: [{name}]}}}}\nsecrets: {{{name}: {{environment: {variable}}}}}\n"


def test_each_included_project_has_its_own_variables_for_secrets(tmp_path: Path) -> None:
    files = {
        "compose.yaml": "include: [db/compose.yaml, {path: '${QUEUE}/compose.yaml', env_file: queue.env}]",
        ".env": "QUEUE=queue\n",
        "db/compose.yaml": with_secret("db") + "include: [inner/compose.yaml]",
        "db/.env": "TOKEN='token-of-$db'\nINNER=of-db\n",
        "db/inner/compose.yaml": with_secret("inner", "INNER"),
        "db/inner/.env": "INNER=overridden\n",
        "queue/compose.yaml": with_secret("queue"),
        "queue/.env": "TOKEN=not-read\n",
        "queue.env": "TOKEN=token-of-queue\n",
    }
    found = read_compose(write(tmp_path, files), "shop")
    assert found.secrets == {"db": b"token-of-$db", "inner": b"of-db", "queue": b"token-of-queue"}
    with pytest.raises(ProjectError, match=r"secrets\.queue: the variable TOKEN is not set"):
        read_compose(write(tmp_path, {"queue.env": ""}), "shop")


def test_a_forgotten_profile_gets_a_note_and_a_timeout_in_months_a_warning(tmp_path: Path) -> None:
    text = """
services:
  job: {image: a, deploy: {mode: replicated-job}, x-argosy: {timeout: 30M}}
  mail_relay: {image: a, profiles: [mail]}
  debug: {image: a, profiles: [debug]}
"""
    translate = read_translator(write(tmp_path, {"compose.yaml": text}), "shop")
    said = notes(translate(deployed=Deployed({"shop-job.service": "", "shop-mail-relay.service": ""})))
    assert "warning: job: x-argosy.timeout: 30M means 30 months; for minutes, write 30m" in said
    assert "mail-relay: it stays as it is; '--profile mail' updates it, and '--no-profile mail' removes it" in said
    assert "debug: it stays" not in said and "it stays" not in notes(translate())
