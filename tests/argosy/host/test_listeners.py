"""The addresses, sockets and names on which a host serves clients."""

from __future__ import annotations

from pathlib import Path

import pytest

from argosy.host import listeners
from argosy.host.config import HostConfig
from argosy.host.listeners import listen_addresses
from argosy.host.membership import HostError
from transport import local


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
    """Every name in its configuration, in lower case."""
    config = HostConfig(name="Node1", client=["Web.example:4001"], grpc="rpc.example:2379", advertise="node1.example")
    assert listeners.host_names(config) == {"node1", "web.example", "rpc.example", "node1.example"}


def test_a_listener_on_a_missing_interface_is_refused() -> None:
    with pytest.raises(HostError, match=r"--client docker9:4061: this machine has no network interface docker9"):
        listen_addresses(HostConfig(client=["docker9:4061"], insecure=True))
