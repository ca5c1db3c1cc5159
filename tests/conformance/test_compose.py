"""Compose files are read with the real Docker Compose."""

from __future__ import annotations

import json
import os
import re
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner
from msgspec import inspect

from argosy.cli.apps.deploying import loading
from argosy.cli.apps.projects import compose
from argosy.cli.apps.projects.compose import read_compose
from argosy.cli.main import cli
from argosy_core.rules.apps.project import ProjectError
from argosy_core.rules.compose import keys, model
from argosy_core.rules.files.archive import ARCHIVE_BYTES_MAX

from .. import docker_compose
from ..argosy_core.rules.compose.projects import created, lines, notes
from ..waiting import wait_until

pytestmark = [pytest.mark.xdist_group("compose")]
SHOP = """
services:
  web:
    image: web:${TAG}
    command: sh -c 'echo "$$HOME" 100% ${PRICE}'
    env_file: web.env
    environment: {EMPTY: "", UNSET: null, URL: "postgres://shop:${PASSWORD}@db", LINES: "a\\n\\n b\\n"}
    volumes: ["./site.conf:/etc/site.conf:ro", "../uploads:/uploads"]
    secrets: [token]
    depends_on: {db: {condition: service_healthy}}
    x-argosy:
      route: shop.${DOMAIN}
  db:
    image: db:1
    healthcheck: {test: "check $$USER", interval: 1m30s}
    mem_limit: 64m
    ulimits: {core: 0}
    devices: [/dev/fuse]
  debug: {image: debug:1, profiles: [debug]}
secrets:
  token: {environment: TOKEN}
"""


@pytest.fixture(autouse=True)
def program(monkeypatch: pytest.MonkeyPatch) -> Path:
    found = docker_compose.program()
    monkeypatch.setenv("ARGOSY_COMPOSE", str(found))
    return found


@pytest.fixture
def shop(tmp_path: Path) -> Path:
    files = {
        "shop/compose.yaml": SHOP,
        "shop/compose.override.yaml": "services: {web: {user: '7'}}",
        "shop/.env": "TAG=2\nDOMAIN=example.com\nPRICE='$5'\nPASSWORD=hunter2\nTOKEN=\"a\\nb\"\n",
        "shop/web.env": "QUOTED='a $b'\n",
        "shop/site.conf": "",
        "uploads/picture": "",
    }
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(text)
    return tmp_path / "shop"


def test_a_project_means_what_it_means_to_compose(shop: Path) -> None:
    found = read_compose(shop)
    create = created(found)
    assert (create["Image"], create["User"]) == ("web:2", "7")
    assert create["Cmd"] == ["sh", "-c", 'echo "$HOME" 100% $5']
    assert sorted(create["Env"]) == ["EMPTY=", "LINES=a\n\n b\n", "QUOTED=a $b", "URL=postgres://shop:hunter2@db"]
    assert created(found, "db")["Healthcheck"]["Test"] == ["CMD-SHELL", "check $USER"]
    assert {"Route=shop.example.com", "Volume=uploads-dir.volume:/uploads"} <= lines(found)
    assert found.secrets["token"] == b"a\nb"
    assert "debug.container" not in found.files and "enable them with --profile: debug" in notes(found)


def test_a_file_is_read_without_its_override_and_with_profiles(shop: Path) -> None:
    found = read_compose(shop / "compose.yaml", "blog", ["debug"])
    assert found.name == "blog" and "debug.container" in found.files and "User=7" not in lines(found)
    assert "compose.override.yaml is not read" in notes(found)


def test_the_proxies_of_dockers_client_are_named_without_their_password(shop: Path, monkeypatch) -> None:
    monkeypatch.setenv("DOCKER_CONFIG", str(shop))
    (shop / "config.json").write_text('{"proxies": {"default": {"httpsProxy": "http://me:hunter2@proxy.test:3128"}}}')
    said = notes(read_compose(shop / "compose.yaml", "blog", []))
    assert 'HTTPS_PROXY: "http://USER:PASSWORD@proxy.test:3128", https_proxy: ' in said and "hunter2" not in said
    (shop / "compose.yaml").write_text("services: {web: {image: web, environment: {https_proxy: proxy.test}}}")
    assert "do not get the proxies" not in notes(read_compose(shop / "compose.yaml", "blog", []))


def test_further_files_and_files_of_variables(shop: Path) -> None:
    production, variables = shop.parent / "production.yaml", shop.parent / "production.env"
    production.write_text("services: {web: {user: '8', x-argosy: {route: 'www.${DOMAIN}'}}}")
    variables.write_text("TAG=3\nDOMAIN=example.org\nPRICE=6\nPASSWORD=hunter3\nTOKEN=c\n")
    found = read_compose(shop / "compose.yaml", files=[production], env_files=[variables])
    assert {"Image=web:3", "User=8", "Route=www.example.org"} <= lines(found) and found.secrets["token"] == b"c"
    assert read_compose(shop, files=[shop / "compose.yaml", production], env_files=[variables]) == found
    options = ["-f", production, "--env-file", variables, "--out", shop.parent / "units"]
    assert CliRunner().invoke(cli, ["app", "convert", *map(str, (shop / "compose.yaml", *options))]).exit_code == 0
    assert {"Image=web:3", "User=8"} <= {*(shop.parent / "units/web.container").read_text().splitlines()}


def test_a_folder_that_is_too_large_to_ship_is_imported(tmp_path: Path) -> None:
    (tmp_path / "compose.yaml").write_text("services: {web: {image: web, volumes: ['./music:/music:ro']}}")
    (song := tmp_path / "music/album/song").parent.mkdir(parents=True)
    song.touch()
    assert not read_compose(tmp_path, "radio").imports
    os.truncate(song, ARCHIVE_BYTES_MAX + 1)
    assert read_compose(tmp_path, "radio").imports


def test_a_converted_folder_is_the_same_project(shop: Path) -> None:
    out = shop.parent / "units"
    converted = CliRunner().invoke(cli, ["app", "convert", str(shop), "--out", str(out)])
    assert converted.exit_code == 0, converted.output
    assert CliRunner().invoke(cli, ["unit", "verify", *map(str, out.glob("*.container"))]).exit_code == 0
    (original, units), (copy, copied) = (loading.load(path, "shop") for path in (shop, out))
    assert (copy.secrets, copy.imports) == (original.secrets, original.imports)
    assert [file.content.replace("=../shop/", "=./") for file in copied.files] == [file.content for file in units.files]
    assert (out / "secrets/token").stat().st_mode & 0o077 == 0
    assert "is not empty" in CliRunner().invoke(cli, ["app", "convert", str(shop), "--out", str(out)]).output


@pytest.mark.parametrize("stage", [None, "", "live"])
def test_an_empty_variable_in_a_key_is_named(shop: Path, monkeypatch: pytest.MonkeyPatch, stage: str | None) -> None:
    monkeypatch.delenv("STAGE", raising=False)
    if stage is not None:
        monkeypatch.setenv("STAGE", stage)
    (shop / "compose.override.yaml").write_text("services: {web: {x-argosy: {keys: ['/tenants/${STAGE} read']}}}")
    warning = "warning: web: x-argosy.keys: an unset or empty variable has widened '/tenants/${STAGE} read'"
    assert (warning in notes(read_compose(shop))) is (not stage)


@pytest.mark.parametrize("version", ["oldest", "current"])
@pytest.mark.parametrize(
    "more",
    [
        "  files: {image: files:1, volumes: ['${DATA:-./data}:/data:ro']}",
        "name: shop-${SUFFIX:-live}",
        "include: ['${PART:-part}.yaml']",
    ],
    ids=["mount", "name", "include"],
)
def test_an_empty_variable_is_named_if_compose_needs_the_values_of_others(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, version: str, more: str
) -> None:
    monkeypatch.delenv("STAGE", raising=False)
    if version == "oldest":
        monkeypatch.setenv("ARGOSY_COMPOSE", str(docker_compose.oldest_program()))
    files = {
        "compose.yaml": "x-shared: &shared {image: web:1, x-argosy: {keys: ['/tenants/${STAGE} read']}}\n"
        f"services:\n  web: {{<<: *shared}}\n  worker: {{<<: [*shared]}}\n{more}",
        "compose.override.yaml": "services: {worker: {user: !reset '', x-argosy: {keys: ['jobs/${STAGE} write']}}}",
        "part.yaml": "services: {part: {image: part:1}}",
        "data/file": "",
    }
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(text)
    said = notes(read_compose(tmp_path))
    assert re.search(r"web.*has widened '/tenants/\$\{STAGE\} read'", said), said
    assert re.search(r"worker.*has widened 'jobs/\$\{STAGE\} write'", said), said


def test_keys_without_a_slash_wait_for_the_upgrade(shop: Path) -> None:
    (shop / "compose.override.yaml").write_text("services: {web: {x-argosy: {keys: 'traefik read prefix'}}}")
    translate = compose.read_translator(shop)
    assert "Keys=traefik read prefix" in lines(translate())
    with pytest.raises(ProjectError, match=r"web.x-argosy.keys: needs Argosy 0.11.0 on all machines"):
        translate(version="0.10.0")


def test_a_name_in_another_script_is_not_called_empty(shop: Path) -> None:
    (shop / "compose.override.yaml").write_text("name: 商店")
    with pytest.raises(ProjectError, match=r"compose.yaml: the project's name .* from a to z.*--name") as refused:
        read_compose(shop)
    assert "empty" not in str(refused.value)
    assert read_compose(shop, "shop").name == "shop"


def test_errors_name_the_cause(shop: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (shop / "compose.override.yaml").write_text("services: {web: {x-argosy: {route: '${SITE}'}}}")
    with pytest.raises(ProjectError, match=r'(?s)services.web.x-argosy: .*"SITE" variable is not set'):
        read_compose(shop)
    (shop / "web.env").unlink()
    with pytest.raises(ProjectError, match=r"(?s)Docker Compose refuses it: .*web\.env"):
        read_compose(shop)
    monkeypatch.delenv("ARGOSY_COMPOSE")
    monkeypatch.setenv("PATH", str(shop))
    with pytest.raises(ProjectError, match=r"Docker Compose is not installed.*apt install docker-compose-v2. \(Ubuntu"):
        read_compose(shop)


def script(path: Path, text: str) -> str:
    path.write_text(f"#!/bin/sh\n{text}\n")
    path.chmod(0o755)
    return str(path)


@pytest.fixture
def plain(tmp_path: Path) -> Path:
    (tmp_path / "compose.yaml").write_text("{name: plain, services: {web: {image: web:1}}}")
    return tmp_path


def test_a_plain_project_takes_two_runs_of_compose(plain: Path, program: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("ARGOSY_COMPOSE", script(plain / "counted", f'echo "$1" >> {plain}/runs; exec {program} "$@"'))
    assert read_compose(plain).name == "plain"
    assert (plain / "runs").read_text().split() == ["config", "config"]


def without_the_probe(program: Path, version: str) -> str:
    """Return a script that reports this version, and reads projects unless it gets the option ``--variables``."""
    return f'case "$*" in *"version --short") echo {version};; *--variables*) exit 16;; *) exec {program} "$@";; esac'


def test_the_version_decides_if_the_probe_is_refused(
    plain: Path, program: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("ARGOSY_COMPOSE", script(plain / "old", without_the_probe(program, "2.25.0")))
    with pytest.raises(ProjectError, match=r"old has version 2\.25; .* needs version 2\.26"):
        read_compose(plain)
    monkeypatch.setenv("ARGOSY_COMPOSE", script(plain / "future", without_the_probe(program, "9.0.0")))
    assert read_compose(plain).name == "plain"


@pytest.mark.parametrize("status", [0, 1])
def test_a_program_that_is_not_compose_is_passed_over(
    plain: Path, program: Path, monkeypatch: pytest.MonkeyPatch, status: int
) -> None:
    monkeypatch.setenv("ARGOSY_COMPOSE", script(plain / "docker", f"echo Usage; exit {status}"))
    with pytest.raises(ProjectError, match="docker is not Docker Compose"):
        read_compose(plain)
    (plain / "docker-compose").symlink_to(program)
    monkeypatch.delenv("ARGOSY_COMPOSE")
    monkeypatch.setenv("PATH", str(plain))
    assert read_compose(plain).name == "plain"


@pytest.fixture
def endless(plain: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A ``docker`` whose plugin never ends. Each plugin adds a line to the returned file, and holds a lock on it."""
    plugins = plain / "plugins"
    plugins.touch()
    plugin = f"flock --shared {plugins} sh -c 'echo >> {plugins}; exec sleep 1d' & wait"
    monkeypatch.setenv("ARGOSY_COMPOSE", script(plain / "docker", f'[ "$1" = version ] && exec echo 9.0.0; {plugin}'))
    return plugins


def await_end_of(plugins: Path) -> None:
    wait_until("the end of all plugins", lambda: not subprocess.call(["flock", "--nonblock", plugins, "true"]))


@pytest.mark.parametrize(("read", "runs"), [(read_compose, 2), (compose.heading_in, 1)])
def test_compose_is_given_up_once_with_its_plugin(read, runs: int, endless: Path, monkeypatch) -> None:
    communicate = subprocess.Popen.communicate

    def time_out(process: subprocess.Popen[bytes], *arguments: Any) -> tuple[bytes, bytes]:
        if "config" not in process.args:
            return communicate(process, *arguments)
        wait_until("the plugins", lambda: len(endless.read_text()) >= runs)
        return communicate(process, b"", 0)

    monkeypatch.setattr(subprocess.Popen, "communicate", time_out)
    with pytest.raises(ProjectError, match="'docker compose config' did not finish within 120 s"):
        read(endless.parent)
    await_end_of(endless)
    assert len(endless.read_text()) == runs


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGKILL])
def test_compose_ends_with_the_client(number: int, endless: Path) -> None:
    code = (
        "import pathlib, signal, argosy.cli.apps.projects.compose as c; signal.signal(2, signal.default_int_handler); "
    )
    code += f"c.read_compose(pathlib.Path({str(endless.parent)!r}))"
    with subprocess.Popen([sys.executable, "-c", code], stderr=subprocess.DEVNULL) as client:
        wait_until("the plugins", lambda: len(endless.read_text()) == 2)
        client.send_signal(number)
        await_end_of(endless)


def test_a_list_that_is_nested_too_deeply_is_an_error_but_leaves_the_name_readable(plain: Path) -> None:
    (plain / "compose.yaml").write_text(f"{{x-a: {'[' * 1000}{']' * 1000}, services: {{web: {{image: web:1}}}}}}")
    with pytest.raises(ProjectError, match="nested too deeply"):
        read_compose(plain)
    assert compose.heading_in(plain).name == plain.name.replace("_", "-")


def test_every_key_of_the_specification_is_known(program: Path) -> None:
    """The program contains the specification's schema."""
    data = program.read_bytes()
    begin = data.rindex(b"{", 0, data.index(b'"title": "Compose Specification"'))
    schema = json.JSONDecoder().raw_decode(data[begin : begin + 500_000].decode(errors="replace"))[0]
    definitions = schema.get("$defs") or schema["definitions"]

    def compared(node: dict[str, Any], kind: inspect.Type) -> Iterator[tuple[type, str]]:
        others = [definitions[node["$ref"].rpartition("/")[2]]] if "$ref" in node else node.get("oneOf", [])
        for other in others:
            yield from compared(other, kind)
        if isinstance(kind, inspect.UnionType):
            for one in kind.types:
                yield from compared(node, one)
        elif isinstance(kind, inspect.ListType):
            yield from compared(node.get("items", {}), kind.item_type)
        elif isinstance(kind, inspect.DictType):
            for entry in node.get("patternProperties", {}).values():
                yield from compared(entry, kind.value_type)
        elif isinstance(kind, inspect.StructType):
            fields = {field.encode_name: field.type for field in kind.fields}
            for key, entry in node.get("properties", {}).items():
                yield kind.cls, key
                yield from compared(entry, fields[key]) if key in fields else ()

    found = set(compared(schema, inspect.type_info(model.Model)))
    assert len(found) > 200
    assert {(owner.__name__, key) for owner, key in found if key not in keys.known(owner)} == set()


def test_the_kind_of_a_file_and_a_folder_without_edits_are_read(tmp_path: Path) -> None:
    (tmp_path / "data").mkdir()
    web = "{image: web, volumes: [{type: bind, source: ./data, target: /data, x-argosy: {edits: false}}]}"
    (tmp_path / "compose.yaml").write_text(f"x-argosy: {{kind: stack}}\nservices: {{web: {web}}}")
    text = read_compose(tmp_path, "shop").files["web.container"]
    assert "Restart=always" in text and "File=" not in text
