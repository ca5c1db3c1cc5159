"""Which way restic takes to a repository, on a host that has an HTTP proxy."""

from __future__ import annotations

import socket
from pathlib import Path

import pytest

from argosy.drivers.backup.port import HostBackups
from argosy.drivers.restic.proxy import routed

PROXY = "http://me:secret@127.0.0.1:9"


@pytest.fixture(autouse=True)
def host_with_proxy(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("http_proxy", "https_proxy", "HTTPS_PROXY", "no_proxy", "NO_PROXY"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("HTTP_PROXY", PROXY)


def proxy_for(address: str) -> str | None:
    return routed({"RESTIC_REPOSITORY": address, "HTTP_PROXY": PROXY}).get("HTTP_PROXY")


@pytest.mark.parametrize("form", ["rest:http://me:word@{}/shop/", "s3:http://{}/bucket"])
def test_only_a_server_that_refuses_a_direct_connection_gets_the_proxy(form: str, monkeypatch) -> None:
    with socket.socket() as server:
        server.bind(("127.0.0.1", 0))
        address = form.format(f"127.0.0.1:{server.getsockname()[1]}")
        assert proxy_for(address) == PROXY
        with monkeypatch.context() as patch:
            patch.setenv("no_proxy", "example.test,127.0.0.1")
            assert proxy_for(address) is None
        server.listen()
        assert proxy_for(address) is None


@pytest.mark.parametrize("address", ["/mnt/backups", "sftp:me@nas:/backups", "rclone:nas:backups", "rest:http://[x"])
def test_other_repositories_get_no_proxy(address: str) -> None:
    assert proxy_for(address) is None


def test_the_services_get_the_proxy_from_their_host(tmp_path: Path) -> None:
    backups = HostBackups(tmp_path, "unix:///nowhere")
    assert backups.program()[1]["HTTP_PROXY"] == backups.app_program()[1]["HTTP_PROXY"] == PROXY
