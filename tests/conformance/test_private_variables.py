"""Which variables are private, in projects that the real Docker Compose has read."""

from __future__ import annotations

from pathlib import Path

import pytest

from argosy.cli.apps.projects.compose import read_compose, read_translator
from argosy_core.rules.apps.project import Project

from .. import docker_compose
from ..argosy_core.rules.compose.projects import created, spec

FILES = {
    "compose.yaml": """
include: [part/compose.yaml]
x-shared: &shared {MERGED: "${OUTER}", WRITTEN_MERGED: one}
services:
  web:
    image: web:${TAG}
    ports: ["${PORT}:80"]
    env_file: web.env
    extends: {file: base.yaml, service: base}
    labels: {site: "at ${OUTER}"}
    post_start: [{command: [hook], environment: {OF_HOOK: "${SHORT}"}}]
    environment:
      <<: *shared
      PASSED:
      a.b: ${SHORT}
      a_b: ${SHORT}${SHORT}
      DEFAULTED: ${NONE:-fallback}
      OVERRIDDEN: first
      PATH: ${OUTER}
      WRITTEN_NUMBER: 1.50
      WRITTEN_SWITCH: True
      WRITTEN_DOLLAR: $$HOME
      WRITTEN_OVER_FILE: stated
""",
    "compose.override.yaml": "services: {web: {environment: ['OVERRIDDEN=${SHORT}', WRITTEN_LATER=two]}}",
    "base.yaml": "services: {base: {environment: [WRITTEN_BASE=three, 'OF_BASE=${OUTER}']}}",
    "part/compose.yaml": "services: {part: {image: part:1, environment: [WRITTEN_PART=four, PASSED]}}",
    ".env": "OUTER=outer-secret\nPASSED=passed-secret\nSHORT=xq\nTAG=7\nPORT=8200\n",
    "web.env": "OF_FILE='two\nlines \"$x\" 100% {{ARGOSY_ENV.PASSED}}\n'\nWRITTEN_OVER_FILE=hidden\n",
}


@pytest.fixture(autouse=True)
def _compose(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("ARGOSY_COMPOSE", str(docker_compose.program()))


def write(folder: Path, files: dict[str, str]) -> Path:
    for name, text in files.items():
        (folder / name).parent.mkdir(exist_ok=True)
        (folder / name).write_text(text)
    return folder


def readable(found: Project, unit: str = "web") -> set[str]:
    container = spec(found, unit).container
    assert container is not None
    return {name for name, value in container.environment.items() if "{{ARGOSY_ENV." not in value}


@pytest.mark.parametrize("version", ["oldest", "current"])
def test_only_what_the_files_state_is_readable(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, version: str) -> None:
    files = dict(FILES)
    if version == "oldest":
        monkeypatch.setenv("ARGOSY_COMPOSE", str(docker_compose.oldest_program()))
        files["compose.yaml"] = files["compose.yaml"].replace("    post_start:", "    x-post_start:")
    translate = read_translator(write(tmp_path, files), "shop")
    found = translate()
    written = "MERGED NUMBER SWITCH DOLLAR OVER_FILE LATER BASE".split()
    assert readable(found) == {f"WRITTEN_{name}" for name in written}
    assert readable(found, "part") == {"WRITTEN_PART"}
    text = "".join(found.files.values())
    assert not any(value in text for value in ("outer-secret", "passed-secret", "xq", "lines"))
    assert "Image=web:7" in text and "PublishPort=8200:80" in text

    earlier = translate(version="0.11.0")
    assert "outer-secret" in earlier.files["web.container"]
    assert sorted(created(found)["Env"]) == sorted(created(earlier)["Env"])
    assert created(found)["Labels"] == created(earlier)["Labels"]


def test_the_files_that_a_variable_chooses_are_read_too(tmp_path: Path) -> None:
    files = {
        "compose.yaml": "services: {web: {image: web:1, environment: {A: stated}}}",
        "more.yaml": "services: {web: {environment: {B: stated, C: '${C}'}}}",
        ".env": "COMPOSE_FILE=compose.yaml:more.yaml\nC=value\n",
    }
    assert readable(read_compose(write(tmp_path, files), "shop")) == {"A", "B"}


def test_the_data_directory_and_the_templates_of_swarm_keep_their_effect(tmp_path: Path) -> None:
    files = {
        "compose.yaml": "x-argosy: {kind: stack}\nservices: {web: {image: web:1, deploy: {replicas: 2}, "
        "environment: {PGDATA: '${DIR}', NODE: '${ZONE}-{{.Task.Slot}}', SLOT: '{{.Task.Slot}}'}}}",
        ".env": "DIR=/data/pg\nZONE=north\n",
    }
    found = read_compose(write(tmp_path, files), "shop")
    assert readable(found, "web@2") == {"PGDATA", "SLOT"}
    assert "north" not in found.files["web@.container"] and "NODE=north-2" in created(found, "web@2")["Env"]
