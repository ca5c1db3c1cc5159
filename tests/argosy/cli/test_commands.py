"""The tree of commands: their common options, and what each imports when it starts."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Iterator

import click
import pytest
from click.testing import CliRunner

from argosy.cli.apps.own_project import _may_be_in_project
from argosy.cli.apps.projects.compose import read_compose
from argosy.cli.main import COMMANDS, cli
from argosy_core.rules.unitfile.names import FILE_SUFFIXES
from argosy_core.rules.version import VERSION
from argosy_core.store import raft

from ... import docker_compose

#: All listings.
LISTINGS = (
    "cluster status",
    "machine list",
    "unit list",
    "unit files",
    "unit history",
    "unit versions",
    "kv ls",
    "lock status",
    "lock queue",
    "lock history",
    "release list",
    "release status",
    "actor list",
    "secret list",
    "registry list",
    "access list",
    "access log",
    "volume list",
    "image list",
)


def commands(group: click.Group, path: str = "") -> Iterator[tuple[str, click.Command]]:
    context = click.Context(group)
    for name in group.list_commands(context):
        command = group.get_command(context, name)
        assert command is not None, name
        yield f"{path}{name}", command
        if isinstance(command, click.Group):
            yield from commands(command, f"{path}{name} ")


def test_every_command_loads_and_has_help() -> None:
    """Commands are imported on demand, so a wrong entry in the table would show only when it is used."""
    found = dict(commands(cli))
    assert set(COMMANDS) <= set(found)
    assert [name for name, command in found.items() if not (command.help or "").strip()] == []


@pytest.mark.parametrize("name", LISTINGS)
def test_every_listing_takes_json_and_watch(name: str) -> None:
    """Scripts rely on both options."""
    options = {option for parameter in dict(commands(cli))[name].params for option in parameter.opts}
    assert {"--json", "--watch"} <= options


@pytest.mark.parametrize(
    ("arguments", "not_imported"),
    [
        (
            "version",
            (
                "rich",
                "jinja2",
                "docker",
                "cryptography",
                "prometheus_client",
                "actors.operator.arguments",
                "argosy.cli.provision.local_cluster",
                "actors.leader.scheduling.scheduler",
                "argosy.gateway.server",
            ),
        ),
        (
            "--endpoint 127.0.0.1:1 --timeout 0.1 unit list",
            (
                "rich",
                "jinja2",
                "docker",
                "cryptography",
                "prometheus_client",
                "pykka",
                "asyncio",
                "argosy_core.rules.records",
                "argosy_core.rules.unitfile.parser",
                "argosy.control.call",
                "actors.leader.scheduling.scheduler",
                "argosy.gateway.server",
            ),
        ),
        (
            "--endpoint 127.0.0.1:1 --timeout 0.1 app exec shop web true",
            ("http.client", "argosy_core.rules.unitfile", "asyncio", "logging", "tempfile", "hashlib"),
        ),
        ("start --help", ("rich", "jinja2", "docker", "cryptography")),
    ],
)
def test_a_command_loads_what_it_needs(arguments: str, not_imported: tuple[str, ...]) -> None:
    """Imports take most of the time of a short command."""
    program = (
        "import sys; from argosy.cli.main import cli\n"
        f"try: cli({arguments.split()!r})\nexcept SystemExit: pass\n"
        f"print('loaded', *[name for name in {not_imported!r} if name in sys.modules])"
    )
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True)
    assert done.stdout.splitlines()[-1] == "loaded"


def test_a_deployment_loads_little_and_has_compose_read_the_project_twice(tmp_path, monkeypatch):
    monkeypatch.setenv("ARGOSY_COMPOSE", str(docker_compose.program()))
    (tmp_path / "compose.yaml").write_text("services: {web: {image: web, x-argosy: {route: shop.test}}}")
    program = (
        "import pathlib, sys, argosy.cli.main, argosy.cli.commands.apps.app, argosy.cli.commands.apps.output, argosy.cli.apps.deploying.preparation\n"
        "sys.addaudithook(lambda event, args: event == 'subprocess.Popen' and print(f' {args[1][1]} '))\n"
        f"argosy.cli.apps.deploying.loading.load(pathlib.Path({str(tmp_path)!r}), '')\n"
        "print(*sys.modules)"
    )
    words = subprocess.check_output([sys.executable, "-c", program], text=True).split()
    assert words.count("config") == 2
    libraries = {"asyncio", "cryptography", "docker", "pykka", "rich", "tarfile"}
    of_hosts = {
        "argosy_core.rules.ingress.proxy",
        "argosy_core.rules.scheduling.placement",
        "argosy_core.rules.backups.jobs",
    }
    assert not (libraries | of_hosts).intersection(words)


@pytest.mark.parametrize(
    ("file", "text"),
    [
        ("compose.override.yaml", "services: {tool: {image: tool, profiles: [debug]}}"),
        ("compose.override.yaml", r'services: {tool: {image: tool, "pro\x66iles": [debug]}}'),
        ("compose.override.yaml", "include: [tools.yaml]"),
        ("compose.override.yaml", "services: {tool: {extends: {file: tools.yaml, service: tool}}}"),
        (".env", "COMPOSE_FILE=compose.yaml:tools.yaml"),
    ],
)
def test_compose_is_still_asked_for_profiles_wherever_they_may_be(tmp_path, monkeypatch, file, text):
    monkeypatch.setenv("ARGOSY_COMPOSE", str(docker_compose.program()))
    (tmp_path / "compose.yaml").write_text("services: {web: {image: web}}")
    (tmp_path / "tools.yaml").write_text("services: {tool: {image: tool, profiles: [debug]}}")
    (tmp_path / file).write_text(text)
    assert any(note.text.endswith("--profile: debug") for note in read_compose(tmp_path).notes)


def test_the_version_says_whether_the_program_is_compiled() -> None:
    suffix = " (compiled)" if raft.__file__.endswith(".so") else ""
    assert CliRunner().invoke(cli, ["version"]).output == f"argosy {VERSION}{suffix}\n"


@pytest.mark.parametrize("suffix", FILE_SUFFIXES)
def test_the_quick_look_for_a_project_sees_every_kind_of_unit_file(suffix, tmp_path):
    assert not _may_be_in_project(tmp_path)
    (tmp_path / f"web{suffix}").touch()
    assert _may_be_in_project(tmp_path)
