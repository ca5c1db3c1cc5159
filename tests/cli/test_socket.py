"""The host's Unix socket: where it is, and when the command line uses it."""

from __future__ import annotations

from pathlib import Path

import pytest

from cli import session
from cli.session import Session
from host import listeners
from host.config import HostConfig
from transport import local
from transport.client import Client, UnreachableError
from transport.local import LocalClient


def test_a_machines_own_host_has_a_socket_below_run(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Unless another host listens there already."""
    machine = tmp_path / "argosy.sock"
    monkeypatch.setattr(listeners, "MACHINE_SOCKET", machine)
    own = Path("/var/lib/argosy/argosy.sock")
    assert listeners.socket_paths(tmp_path) == (tmp_path / "argosy.sock",)
    assert listeners.socket_paths(own.parent) == (machine, own)
    with local.bind(machine) as left:
        assert listeners.socket_paths(own.parent) == (machine, own), "one that a dead host left behind is replaced"
        left.listen()
        assert listeners.socket_paths(own.parent) == (own,)


def test_names_of_a_host() -> None:
    """All that its configuration calls it."""
    config = HostConfig(name="Node1", client=["Web.example:4001"], grpc="rpc.example:2379", advertise="node1.example")
    assert listeners.host_names(config) == {"node1", "web.example", "rpc.example", "node1.example"}


def test_the_command_line_uses_the_socket_without_a_context(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Where there is one; ``--endpoint`` overrides it."""
    machine = tmp_path / "argosy.sock"
    monkeypatch.setattr(session, "MACHINE_SOCKET", machine)
    assert isinstance(Session().client(), Client)
    machine.touch()
    assert isinstance(Session().client(), LocalClient)
    assert isinstance(Session(endpoint="127.0.0.1:7001").client(), Client)
    assert isinstance(Session(endpoint="unix:///x").client(), LocalClient)
    with pytest.raises(SystemExit):
        Session(endpoint="unix:///x,127.0.0.1:7001").client()


def test_a_socket_at_a_long_path(tmp_path: Path) -> None:
    """The kernel takes 107 bytes; a host that does not run is named."""
    folder = tmp_path / ("x" * 200)
    folder.mkdir()
    with local.bind(folder / "socket"), pytest.raises(UnreachableError, match="socket: Connection refused"):
        LocalClient(folder / "socket").ask("x", 1)
