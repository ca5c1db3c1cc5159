"""The context file is self-contained, is read in its earlier format, and is kept up to date."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from actors.operator.command import Command
from cli.context_renewal import refresh
from transport import ca, tls
from transport.context import Context, ContextError


@pytest.fixture
def identity() -> tls.Identity:
    return ca.issue(*ca.make_authority("c"), "administrator", "client")


class Voter:
    """A client of a host that knows the voters."""

    def __init__(self, leader: str, *voters: str) -> None:
        self.status = {"leader": leader, "voters": voters, "info": {v: (v, f"{v}:7001", "") for v in voters}}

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
