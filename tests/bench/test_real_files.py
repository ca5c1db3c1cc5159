"""The report on folders of Compose files."""

from __future__ import annotations

import json
from pathlib import Path

import pytest
from click.testing import CliRunner

from bench.real_files import main

from .. import docker_compose

thorough = pytest.mark.thorough("It checks a benchmark, which no user runs.")


@thorough
def test_the_report_counts_what_options_achieve_and_names_the_rest(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setenv("ARGOSY_COMPOSE", str(docker_compose.program()))
    projects = {
        "shop": {"ports": ["8080:80"], "volumes": ["/opt/shop:/data"]},
        "vpn": {"ports": ["51820:51820/udp"], "volumes": ["/etc/wireguard:/config"]},
    }
    for name, service in projects.items():
        (tmp_path / name).mkdir()
        (tmp_path / name / "compose.yaml").write_text(json.dumps({"services": {"web": {"image": "a", **service}}}))
    lines = CliRunner().invoke(main, [str(tmp_path)], catch_exceptions=False).output.splitlines()
    assert {"| projects | 2 |", "| **get both** | 1 |", "| published-port | 1 |", "| host-path | 1 |"} <= set(lines)
    assert {"| can be cloned | 1 |", "| **could update themselves** with `--compare` | 1 |"} <= set(lines)
    assert "| could update themselves by their health checks | 0 |" in lines
    assert "| shop | `--route web=web.example.com,port=80 --adopt-path /opt/shop` |  |" in lines


@thorough
def test_each_project_is_judged_with_its_own_options_whatever_its_folder_is_called(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setenv("ARGOSY_COMPOSE", str(docker_compose.program()))
    projects = {
        "labels": {
            "expose": ["80"],
            "labels": {"traefik.enable": "true", "traefik.http.routers.a.rule": "Host(`a.test`)"},
        },
        "patterns": {
            "network_mode": "bridge",
            "ports": ["8080:80", "5432:5432", "1900:1900/udp"],
            "volumes": ["/opt/shop:/data", "/opt/shop/logs:/logs"],
        },
        "game": {"ports": ["8080:80", "27015:27015/udp"]},
    }
    for name, service in projects.items():
        (tmp_path / name / "docker").mkdir(parents=True)
        (tmp_path / name / "docker/compose.yaml").write_text(
            json.dumps({"services": {"web": {"image": "a", **service}}})
        )
    lines = CliRunner().invoke(main, [str(tmp_path)], catch_exceptions=False).output.splitlines()
    assert {"| **get both** | 2 |", "| published-port | 1 |", "| labels/docker | `--adopt-routes` |  |"} <= set(lines)
    assert lines[-1].endswith("--close-port web=1900/udp --close-port web=5432 --adopt-path /opt/shop` |  |")
