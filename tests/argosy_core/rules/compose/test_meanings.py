"""The translation of edited folders, builds from other builds, shared networks and stack files."""

from __future__ import annotations

from typing import Any

import pytest

from argosy_core.rules.container.dockerfile import needed_images
from argosy_core.rules.files.layout import synced_volumes
from argosy_core.rules.unitfile import additions, parser, syntax

from .projects import HOME, bind, created, lines, notes, project, refusal, spec


@pytest.mark.parametrize(
    ("keys", "gets_edits"),
    [
        ({"volumes": [bind("data", "/var/lib/app")]}, True),
        ({"volumes": [bind("missing", "/data")]}, True),
        ({"volumes": [bind("data", "/migrations")], "image": "postgres:17"}, True),
        ({"volumes": [bind("data", "/var/lib/postgresql/data")], "image": "postgres:17"}, False),
        ({"volumes": [bind("data", "/data", **{"x-argosy": {"edits": False}})]}, False),
    ],
)
def test_a_folder_gets_edits_unless_it_is_data(keys: dict[str, Any], gets_edits: bool) -> None:
    unit = spec(project({"web": keys}, {"data/a": b"1"}))
    assert (bool(synced_volumes(unit)), unit.volume_storage) == (gets_edits, [])


@pytest.mark.parametrize("source", ["data", "data/a.ini"])
@pytest.mark.parametrize("is_upgraded", [True, False])
def test_older_machines_get_no_option_that_they_refuse(source: str, is_upgraded: bool) -> None:
    text = project({"web": {"volumes": [bind(source, "/x")]}}, {"data/a.ini": b"1"}, is_upgraded).files["web.container"]
    assert (additions.first_since_0_4(syntax.read("", text).settings) is not None) == is_upgraded


@pytest.mark.parametrize("mount", ["", "Volume=/etc:/x:ro", "Tmpfs=/x"])
def test_edits_go_only_into_named_volumes(mount: str) -> None:
    text = f"[Container]\nImage=a:1\n{mount}\n[X-Argosy]\nFile=x,target=/x,mount=sync\n"
    assert "needs a named volume" in parser.verify("web.container", text)[0][0].text


def test_the_images_of_a_dockerfile_are_found_through_its_arguments() -> None:
    text = """
        ARG TAG=1
        ARG OWNER="us"
        # FROM comment
        from --platform=linux/amd64 \\
            ${OWNER}/base:$TAG AS build
        FROM ${OTHER:-fallback}
        COPY --from=build /a /a
        RUN --mount=type=bind,from=tools,target=/t true
    """
    assert needed_images(text, {"TAG": "2"}) == {"us/base:2", "fallback:latest", "tools:latest"}


def test_neither_stages_nor_the_lines_of_a_script_are_images():
    text = """
        FROM python AS Build
        RUN python <<'END'
        from os import path
        END
        RUN echo $((1 <<shift))
        FROM scratch
        COPY --from=0 /a /a
        COPY --from=BUILD /b /b
        COPY --from=tools /c /c
    """
    assert needed_images(text, {}) == {"python:latest", "tools:latest"}


@pytest.mark.parametrize("mark", ["<< EOF", "<<- EOF", "<<\t'EOF'"])
def test_a_space_may_precede_the_word_that_ends_a_script(mark: str) -> None:
    text = f"FROM python\nRUN python3 {mark}\nfrom app import x\nEOF\nCOPY --from=tools /c /c"
    assert needed_images(text, {}) == {"python:latest", "tools:latest"}


def test_only_the_base_of_another_build_gets_its_name() -> None:
    services = {
        "base": {"image": "", "build": {"context": f"{HOME}/base"}},
        "web": {"image": "nginx", "build": {"context": HOME, "additional_contexts": {"b": "service:base"}}},
    }
    found = project(services, {"base/Dockerfile": b"FROM debian", "Dockerfile": b"FROM nginx"})
    assert "ImageTag=shop-base" in lines(found, "base.build")
    assert "ImageTag" not in found.files["web.build"]
    assert "PodmanArgs=--build-context=b=docker-image://shop-base" in lines(found, "web.build")


def test_services_that_share_a_network_form_one_pod() -> None:
    on_m2 = {"replicas": 1, "placement": {"constraints": ["node.hostname == m2"]}}
    services = {
        "vpn": {"ports": [{"target": 80, "published": "8080"}]},
        "web": {"network_mode": "service:vpn", "deploy": on_m2},
        "agent": {"network_mode": "service:web"},
    }
    found = project(services)
    assert {"PublishPort=8080:80", "NetworkAlias=vpn", "MachineID=m2"} <= lines(found, "vpn.pod")
    assert all(spec(found, name).machine_of == ["vpn-pod.service"] for name in services)
    assert "one instance each" in refusal(services | {"vpn": {"scale": 2}})


def test_templates_are_replaced_or_named() -> None:
    variables = {"A": "{{ .Service.Name }} {{.Task.Slot}} 5%i {{.Other}}", "B": "{{.Service.Labels}}"}
    found = project({"web": {"environment": variables, "hostname": "web-{{.Task.Slot}}", "scale": 2}})
    request = created(found, "web@2")
    assert "A=shop_web 2 5%i {{.Other}}" in request["Env"]
    assert request["Hostname"] == "web-2"
    assert "warning: web: environment: {{.Service.Labels}} is not expanded" in notes(found)


@pytest.mark.parametrize(
    ("other", "brings_files"), [({}, False), ({"scale": 0}, True), ({"x-argosy": {"schedule": "weekly"}}, True)]
)
def test_a_timer_takes_no_new_files_from_a_service(other: dict[str, Any], brings_files: bool) -> None:
    """During a deployment it may start the old version of its job."""
    mount = {"volumes": [bind("code", "/code")]}
    found = project({"web": mount | other, "job": mount | {"x-argosy": {"schedule": "daily"}}}, {"code/a": b"1"})
    assert bool(synced_volumes(spec(found, "job"))) == brings_files
    assert "from the folder only once" not in notes(found)


@pytest.mark.parametrize(("name", "start"), [("code.fossil", b"SQLite format 3\0"), ("rows.duckdb", b"\0")])
def test_a_database_in_a_single_file_accepts_no_writes_that_would_be_lost(name: str, start: bytes) -> None:
    found = project({"web": {"volumes": [bind(name, f"/{name}")]}}, {name: start})
    assert f"File=./{name},target=/{name}" in lines(found)
    assert "the container cannot write to it" in notes(found)


@pytest.mark.parametrize("read_only", [False, True])
@pytest.mark.parametrize("file", ["app/token", "token"])
def test_the_plan_names_a_secret_that_a_folder_ships(file: str, read_only: bool) -> None:
    services = {"web": {"volumes": [bind("app", "/app", read_only=read_only)], "secrets": [{"source": "token"}]}}
    found = project(services, {"app/a": b"1", file: b"made-up"}, secrets={"token": {"file": f"{HOME}/{file}"}})
    assert ("is shipped with ./app" in notes(found)) == (file == "app/token")
