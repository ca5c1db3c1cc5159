"""A Compose project runs in a real engine."""

from __future__ import annotations

from pathlib import Path

import pytest

from ... import docker_compose
from ...waiting import wait_until
from ..cluster import running
from ..engine import IMAGE, EngineHere, missing

pytestmark = [pytest.mark.skipif(bool(missing()), reason=missing()), pytest.mark.thorough]
PASSWORD = "a\"b $c%n'"
SHOP = """
x-base: &base
  image: ${IMAGE}
  pull_policy: never
  stop_signal: SIGKILL
  deploy: {update_config: {monitor: 1s}}
services:
  db:
    <<: *base
    command: [httpd, -f, -h, /data]
    volumes: ["./data:/data"]
    healthcheck: {test: "wget -qO- 127.0.0.1/seed", interval: 1s}
  migrate:
    <<: *base
    command: [sh, -c, "echo migrated > /data/schema"]
    volumes: ["./data:/data"]
    depends_on: {db: {condition: service_healthy}}
  web:
    <<: *base
    tty: true
    stdin_open: true
    entrypoint: [sh, /start.sh]
    command: ["--password=${PASSWORD}"]
    environment: {DB_PASSWORD: "${PASSWORD}"}
    volumes: ["./start.sh:/start.sh:ro"]
    depends_on: {migrate: {condition: service_completed_successfully}}
"""
START = """
test -t 1 && echo "$(wget -qO- db/seed) $(wget -qO- db/schema) [$1] [$DB_PASSWORD]"
sleep 999
"""


def test_a_project_runs_with_its_files_data_and_passwords(tmp_path: Path, shared_engine: EngineHere) -> None:
    shop = tmp_path / "shop"
    (shop / "data").mkdir(parents=True)
    for name, text in {"compose.yaml": SHOP, "start.sh": START, "data/seed": "imported"}.items():
        (shop / name).write_text(text)
    variables = {"ARGOSY_COMPOSE": str(docker_compose.program()), "IMAGE": IMAGE, "PASSWORD": PASSWORD}
    (tmp_path / "cluster").mkdir()
    with running(tmp_path / "cluster", 1, engine=shared_engine.url) as cluster:
        done = cluster.argosy("app", "deploy", str(shop), **variables)
        assert done.returncode == 0, done.stdout + done.stderr
        wait_until("its output", lambda: any("]" in line for line in cluster.log("shop-web")))
        assert f"imported migrated [--password={PASSWORD}] [{PASSWORD}]" in cluster.log("shop-web")
        assert "$c" not in cluster.ok("unit", "cat", "shop-web")
        plan = cluster.argosy("app", "plan", str(shop), **variables)
        assert plan.returncode == 0, plan.stdout + plan.stderr
