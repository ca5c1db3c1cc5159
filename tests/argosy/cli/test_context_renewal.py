"""The context file is self-contained, is read in its earlier format, and is kept up to date."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from actors.operator.command import Command
from argosy.cli.context_renewal import refresh
from argosy.cli.provision.addresses import public_address, with_machines
from transport import ca, tls
from transport.context import Context, ContextError


@pytest.fixture
def identity() -> tls.Identity:
    return ca.issue(*ca.make_authority("c"), "administrator", "client")


class Voter:
    """A client of a host that knows the voters."""

    distance_s = 0.0
    endpoint = "a:7001"

    def __init__(self, leader: str, *voters: str) -> None:
        self.status = {"leader": leader, "voters": voters, "info": {v: (v, f"{v}:7001", "") for v in voters}}
        self.status["id"] = "a"

    def ask(self, message: Command, timeout: float) -> Any:
        assert message.verb == "raft.status"
        return self.status


def test_a_copy_of_a_context_is_complete(tmp_path: Path, identity: tls.Identity) -> None:
    """It names no other file, and nobody else may read it."""
    made = Context(tmp_path / "context.toml", ("a:7001", "b:7001"), identity)
    made.save()
    assert made.path.stat().st_mode & 0o777 == 0o600 and str(tmp_path) not in made.path.read_text()
    copy = tmp_path / "copy.toml"
    copy.write_bytes(made.path.read_bytes())
    assert Context.load(copy) == Context(copy, made.endpoints, made.identity)
    assert sorted(path.name for path in tmp_path.iterdir()) == ["context.toml", "copy.toml"]


def test_a_context_of_an_earlier_version_is_read(tmp_path: Path, identity: tls.Identity) -> None:
    """It names files; when the voters change it is rewritten, with their contents."""
    tls.save(tmp_path, identity)
    path = tmp_path / "context.toml"
    names = {"ca": "ca.crt", "certificate": "host.crt", "key": "host.key"}
    path.write_text('endpoints = ["a:7001"]\n' + "".join(f'{k} = "{tmp_path / v}"\n' for k, v in names.items()))
    old = Context.load(path)
    assert old == Context(path, ("a:7001",), identity)
    refresh(Voter("a", "a", "b"), old)  # type: ignore[arg-type]
    assert str(tmp_path) not in path.read_text() and Context.load(path).identity == identity
    (tmp_path / "host.key").unlink()
    path.write_text(f'endpoints = []\nkey = "{tmp_path}/host.key"\n')
    with pytest.raises(ContextError, match="host.key does not exist"):
        Context.load(path)


@pytest.mark.parametrize(
    ("known", "voter", "kept"),
    [
        (["c", "a"], Voter("a", "a", "b", "c"), ["c", "a", "b"]),
        (["a", "gone"], Voter("a", "a", "b"), ["a", "b"]),
        (["tunnel"], Voter("a", "a", "b"), ["tunnel"]),
        (["a", "b"], Voter("", "a"), ["a", "b"]),
    ],
    ids=["a new voter", "a removed voter", "reached through other addresses", "no leader"],
)
def test_a_context_lists_all_voters(
    tmp_path: Path, identity: tls.Identity, known: list[str], voter: Voter, kept: list[str]
) -> None:
    """After any command, also where the file is reached through a symbolic link."""
    context = Context(tmp_path / "context.toml", tuple(f"{name}:7001" for name in known), identity)
    context.save()
    link = tmp_path / "default.toml"
    link.symlink_to(context.path)
    refresh(voter, Context.load(link))  # type: ignore[arg-type]
    assert link.is_symlink() and Context.load(context.path).endpoints == tuple(f"{name}:7001" for name in kept)


@pytest.mark.parametrize("answered", ["moved:7001", "by-option:7001"])
def test_a_context_keeps_a_new_address_that_the_cluster_does_not_list_yet(tmp_path, identity, answered):
    """When all machines move at once, it is the only address that works."""
    context = Context(tmp_path / "context.toml", ("moved:7001", "b:7001"), identity)
    context.save()
    voter = Voter("a", "a", "b")
    voter.endpoint = answered
    refresh(voter, context)
    assert Context.load(context.path).endpoints == ("moved:7001", "b:7001", "a:7001")


@pytest.mark.parametrize("reached_at", [{"a:7001": "A:7001"}, {}], ids=["current", "earlier version"])
def test_a_context_keeps_the_public_address_of_each_voter(
    tmp_path: Path, identity: tls.Identity, monkeypatch: pytest.MonkeyPatch, reached_at: dict[str, str]
) -> None:
    """Only the addresses in capitals can be reached, and d."""

    def endpoints(voters: str) -> str:
        voter = Voter("a", *voters)
        voter.endpoint = "A:7001"
        refresh(voter, Context.load(path))
        return "".join(address[0] for address in Context.load(path).endpoints)

    monkeypatch.setattr("argosy.cli.reach.is_reachable", lambda address: address[0] in "ABCd")
    context = Context(path := tmp_path / "context.toml", ("A:7001",), identity, reached_at)
    with_machines(context, {"b:7001": "B", "c:7001": "C", "d:7001": "d"}, are_voters=True).save()
    assert Context.load(path).identity == identity
    assert [endpoints(voters) for voters in ("abcd", "a", "abcde", "ac")] == ["ABCd", "A", "ABCd", "AC"]


def test_a_context_without_nat_is_left_alone(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("argosy.cli.reach.is_reachable", lambda _: True)
    context = Context(tmp_path, ("a:7001",), None)
    assert with_machines(context, {"a:7001": "a", "b:7001": "its-name"}, are_voters=True) is context


def test_the_public_address_is_the_one_that_ssh_connects_to() -> None:
    assert public_address("203.0.113.1", "10.0.0.1") == "203.0.113.1"
    assert public_address("203.0.113.1", "203.0.113.1") == ""
    with pytest.raises(ValueError, match="name its public IP address"):
        public_address("127.0.0.1", "10.0.0.1")


@pytest.mark.parametrize(("voters", "expected"), [("a", "ab"), ("acd", "acd")])
def test_only_the_standby_of_an_only_voter_is_listed(tmp_path: Path, identity: tls.Identity, voters, expected) -> None:
    context = Context(tmp_path / "context.toml", ("a:7001",), identity)
    context.save()
    host = Voter("a", *voters, "b")
    host.status |= {"voters": list(voters), "learners": ["b"]}
    refresh(host, context)  # type: ignore[arg-type]
    assert Context.load(context.path).endpoints == tuple(f"{name}:7001" for name in expected)
