"""A Compose project means the same on two machines as on one."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from ... import docker_compose
from ...waiting import wait_until
from ..cluster import run_argosy
from ..network import images
from ..network.site import ENGINE, missing, running_site

pytestmark = [pytest.mark.skipif(bool(missing()), reason=missing())]
PEERS = """
x-peer: &peer
  image: ${IMAGE}
  command: [sh, -c, "hostname > /tmp/index.html; exec httpd -f -p 8080 -h /tmp"]
  stop_signal: SIGKILL
  restart: always
services:
  Peer_1:
    <<: *peer
    healthcheck: {test: "wget -qO- peer_2:8080", interval: 1s, start_period: 5m}
    deploy: {placement: {constraints: ["node.hostname == ${FIRST}"]}}
  peer_2:
    <<: *peer
    healthcheck: {test: "wget -qO- Peer_1:8080", interval: 1s, start_period: 5m}
    deploy: {placement: {constraints: ["node.hostname == ${SECOND}"]}}
  store:
    build: {context: store, args: {BASE: "${IMAGE}", API_TOKEN: "t0 $$ken"}}
    command: [sleep, "999"]
    stop_signal: SIGKILL
    restart: always
    user: "70:71"
    volumes: [/data, "./empty:/empty", "./tls.key:/tls.key:ro"]
    depends_on: {peer_2: {condition: service_healthy}}
    secrets: [unused, password]
secrets: {unused: {file: unused}, password: {environment: FIRST}}
"""
DOCKERFILE = 'ARG BASE\nFROM $BASE\nARG API_TOKEN\nRUN mkdir -m 777 /data && echo "$API_TOKEN" > /token\n'


def test_peers_meet_and_mounts_keep_their_meaning(tmp_path: Path) -> None:
    project = tmp_path / "peers"
    for folder in ("store", "empty"):
        (project / folder).mkdir(parents=True)
    files = {"compose.yaml": PEERS, "store/Dockerfile": DOCKERFILE, "tls.key": "-----BEGIN PRIVATE KEY-----\n"}
    for name, text in (files | {"unused": ""}).items():
        (project / name).write_text(text)
    (project / "tls.key").chmod(0o600)
    os.chown(project / "tls.key", 70, 71)
    (tmp_path / "site").mkdir()
    with running_site(tmp_path / "site") as site:
        site.client.start_engine(ENGINE)
        site.ok("network", "enable")
        first, second = (machine.name for machine in site.machines.values())
        (project / ".env").write_text(f"IMAGE={images.MUSL}\nFIRST={first}\nSECOND={second}\n")
        words = ("--context", str(site.folder / "h1/context.toml"), "app", "deploy", str(project))
        variables = {"ARGOSY_COMPOSE": str(docker_compose.program()), "DOCKER_HOST": "unix:///run/docker.sock"}
        done = run_argosy(site.folder, *words, seconds=600, before=tuple(site.client.command()), **variables)
        assert done.returncode == 0, done.stdout + done.stderr
        assert "t0 $" not in site.ok("unit", "cat", "peers-store")
        script = "touch /data/kept /empty/written && cat /token /run/secrets/unused && stat -c %u:%a /tls.key"
        assert site.inside("peers-store", "sh", "-c", script).stdout == "t0 $ken\n70:600\n"
        last_start = site.start_of("peers-store")
        site.ok("unit", "restart", "peers-store")
        wait_until("a new run", lambda: site.start_of("peers-store") != last_start)
        assert site.inside("peers-store", "ls", "/data").stdout == "kept\n"
