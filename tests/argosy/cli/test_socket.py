"""When the command line uses the Unix socket of a host."""

from __future__ import annotations

from pathlib import Path

import pytest

from argosy.cli.session import ClientSession
from transport import local
from transport.client import Client, UnreachableError
from transport.local import LocalClient


def test_the_command_line_uses_the_socket_without_a_context(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The socket is used if it exists; ``--endpoint`` overrides it."""
    machine = tmp_path / "argosy.sock"
    monkeypatch.setattr(local, "MACHINE_SOCKET", machine)
    assert isinstance(ClientSession().client(), Client)
    machine.touch()
    assert isinstance(ClientSession().client(), LocalClient)
    assert isinstance(ClientSession(endpoint="127.0.0.1:7001").client(), Client)
    assert isinstance(ClientSession(endpoint="unix:///x").client(), LocalClient)
    with pytest.raises(SystemExit):
        ClientSession(endpoint="unix:///x,127.0.0.1:7001").client()


def test_a_socket_at_a_long_path(tmp_path: Path) -> None:
    """The kernel takes 107 bytes; a host that does not run is named."""
    folder = tmp_path / ("x" * 200)
    folder.mkdir()
    with local.bind(folder / "socket"), pytest.raises(UnreachableError, match="socket: Connection refused"):
        LocalClient(folder / "socket").ask("x", 1)
