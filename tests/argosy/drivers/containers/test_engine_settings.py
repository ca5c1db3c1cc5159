"""The engine's settings are honoured or named, and read again after its restart.  A server on a socket imitates it."""

from __future__ import annotations

import json
import re
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from socketserver import UnixStreamServer

import pytest

from argosy.drivers.containers.engine import settings as engine_settings
from argosy.drivers.containers.engine.client import Engine
from argosy.drivers.containers.preparation import Preparer
from argosy.drivers.figures import disks
from argosy.drivers.images import pulled
from argosy_core.rules.container.engine_settings import HONOURED, IRRELEVANT, NAMED, named, unpacked_size

from ....argosy_core.rules.container.requests import load, start

ROTATED = {"Type": "json-file", "Config": {"max-size": "10m", "max-file": "3"}}
UDP = {"syslog-address": "udp://127.0.0.1:5514"}


class Api(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps({"ServerVersion": "28.0.0", "ApiVersion": "1.48", **self.server.info}).encode())

    def log_message(self, *_: object) -> None:
        pass


class Docker(UnixStreamServer):
    """Its socket outlasts a restart, like one that systemd has opened."""

    def __init__(self, folder: Path) -> None:
        super().__init__(str(folder / "socket"), Api)
        self.url = f"unix://{folder}/socket"
        self.engine = Engine(self.url)
        self._folder = folder
        self.restart({})

    def restart(self, settings: dict[str, object], **info: object) -> None:
        self.info = {"LoggingDriver": settings.get("log-driver", "json-file"), "DockerRootDir": "/", **info}
        (self._folder / "daemon.json").write_text(json.dumps(settings))
        (self._folder / "next.pid").write_text("0")
        (self._folder / "next.pid").replace(self._folder / "docker.pid")

    def log_config(self, *lines: str) -> dict[str, object]:
        return Preparer(self.engine, start(load(*lines)), {}).prepare()["HostConfig"]["LogConfig"]


@pytest.fixture
def docker(tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch) -> Iterator[Docker]:
    folder = tmp_path_factory.mktemp("engine")
    monkeypatch.setattr(engine_settings, "PID_FILE", folder / "docker.pid")
    monkeypatch.setattr(engine_settings, "_arguments", lambda _: ["dockerd", "--config-file", f"{folder}/daemon.json"])
    with Docker(folder) as server:
        threading.Thread(target=server.serve_forever, args=[0.01]).start()
        yield server
        server.shutdown()
        server.engine.close()


@pytest.mark.parametrize(
    ("driver", "options", "is_used"),
    [
        ("journald", {}, True),
        ("local", {"cache-disabled": "true"}, True),
        ("syslog", {}, True),
        ("syslog", UDP, True),
        ("syslog", {**UDP, "cache-disabled": "true"}, False),
        ("syslog", {"syslog-address": "tcp://127.0.0.1:5514"}, False),
        ("syslog", {"syslog-address": "udp://[::1]:5514"}, True),
        ("syslog", {"syslog-address": "udp://logs.test:5514"}, False),
        ("gelf", {"gelf-address": "udp://[::1]:12201"}, False),
        ("fluentd", {"fluentd-async": "true"}, True),
        ("fluentd", {}, False),
        ("loki", {}, False),
        ("none", {}, False),
    ],
)
def test_a_log_driver_is_used_or_named(docker: Docker, driver: str, options: dict[str, str], is_used: bool) -> None:
    assert docker.log_config() == ROTATED and not named(docker.engine.settings())
    docker.restart({"log-driver": driver, "log-opts": options})
    assert docker.log_config() == ({"Type": driver, "Config": {}} if is_used else ROTATED)
    assert named(docker.engine.settings()) == (() if is_used else (f"log-driver={driver}",))


def test_a_clone_and_a_file_that_names_a_driver_keep_theirs(docker: Docker) -> None:
    docker.restart({"log-driver": "syslog", "log-opts": UDP})
    assert docker.log_config("LogDriver=json-file") == docker.log_config("Sealed=yes", "Network=none") == ROTATED
    assert docker.log_config("LogOpt=tag=billing max-size=1m") == {"Type": "syslog", "Config": {"tag": "billing"}}


def test_a_driver_with_unknown_options_is_not_used(docker: Docker, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(engine_settings, "_arguments", lambda _: [])
    docker.restart({"log-driver": "syslog"})
    assert docker.log_config() == ROTATED


def test_only_the_names_of_settings_are_reported(docker: Docker) -> None:
    settings = {"dns-search": ["corp.test"], "iptables": True, "proxies": {"http-proxy": "http://me:secret@proxy.test"}}
    docker.restart(settings, SecurityOptions=["name=seccomp,profile=builtin", "name=userns"])
    assert named(docker.engine.settings()) == ("userns-remap", "dns-search")


def test_the_containerd_store_states_only_the_packed_size(docker: Docker) -> None:
    assert unpacked_size(docker.engine.settings(), 100) == 100
    docker.restart({}, DriverStatus=[["driver-type", "io.containerd.snapshotter.v1"]])
    assert unpacked_size(docker.engine.settings(), 100) == 200


def test_a_moved_data_root_is_watched(docker: Docker, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(disks, "WAIT_S", None)
    monkeypatch.setattr(disks, "disks_of", tuple)
    monkeypatch.setattr(pulled, "space_of", str)
    reader = disks.DiskReader(tmp_path, docker.url)
    images = pulled.PulledImages(docker.engine, tmp_path / "list")
    for root in ("/var/lib/docker", "/mnt/docker"):
        docker.restart({}, DockerRootDir=root)
        assert {("engine", root), ("volumes", f"{root}/volumes/data/_data")} <= set(reader.read(["data"]))
        assert images.space() == root


def test_the_manual_has_the_same_table() -> None:
    page = (Path(__file__).parents[4] / "docs/reference/docker.md").read_text().partition("\n## ")[0]
    honoured, irrelevant, *others, _ = (
        cell.replace("`", "").split() for cell in re.findall(r"(?m)^\| (`.*?) \|", page)
    )
    assert (honoured, irrelevant, [key for row in others for key in row]) == (HONOURED, IRRELEVANT, list(NAMED))
    assert len({*HONOURED, *IRRELEVANT, *NAMED}) == len(HONOURED) + len(IRRELEVANT) + len(NAMED)
