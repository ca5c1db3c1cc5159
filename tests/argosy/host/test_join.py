"""The errors of a host that cannot join: what is wrong, and which command to run."""

from __future__ import annotations

import socket
from pathlib import Path

import pytest

from argosy.host.config import HostConfig
from argosy.host.join import join_cluster
from argosy.host.membership import HostError
from argosy.host.process import run
from argosy.host.reserved_ports import reserved_ports


@pytest.mark.parametrize(("token", "message"), [("", "--token is missing"), ("nonsense", "ID.SECRET.DIGEST")])
def test_a_join_without_a_valid_token(tmp_path: Path, token: str, message: str) -> None:
    """Missing and malformed tokens have different messages, which name the same command."""
    with pytest.raises(HostError, match=message) as refused:
        join_cluster(HostConfig(join=["127.0.0.1:1"], token=token), tmp_path)
    assert "'argosy cluster token'" in str(refused.value)


@pytest.mark.parametrize("is_founder", [False, True])
@pytest.mark.parametrize("flag", ["--transport", "--client", "--grpc", "--client-tls"])
def test_a_busy_port_ends_a_new_host_before_it_is_a_member(tmp_path: Path, flag: str, is_founder: bool) -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken:
        busy = f"127.0.0.1:{taken.getsockname()[1]}"
        at = dict.fromkeys(("--transport", "--client", "--grpc", "--client-tls"), "127.0.0.1:0") | {flag: busy}
        config = HostConfig(
            data_dir=str(tmp_path),
            transport=at["--transport"],
            client=[at["--client"]],
            grpc=at["--grpc"],
            client_tls=[at["--client-tls"]],
            bootstrap=is_founder,
            join=[] if is_founder else ["127.0.0.1:1"],
        )
        with pytest.raises(HostError, match=f"{flag}: cannot listen on {busy}: Address already in use; free that port"):
            run(config)
    assert [path.name for path in tmp_path.iterdir()] == ["lock"]


def test_a_reserved_port_admits_no_other_listener_and_no_connection() -> None:
    """A host whose ``--join`` lists itself must not wait for its own answer."""
    with socket.create_server(("127.0.0.1", 0)) as free:
        address = free.getsockname()
    text = f"127.0.0.1:{address[1]}"
    with reserved_ports(HostConfig(transport=text, client=[])):
        with pytest.raises(OSError, match="already in use"):
            socket.create_server(address)
        with pytest.raises(ConnectionRefusedError):
            socket.create_connection(address)
    with pytest.raises(HostError, match="--client"), reserved_ports(HostConfig(transport=text, client=[text])):
        pass
    socket.create_server(address).close()
