"""What `machine add` reports about a machine on which a host cannot be installed."""

from __future__ import annotations

from pathlib import Path

import pytest

from cli.provision.ssh_install import Remote, RemoteFacts, install_engine

ALL = frozenset({"root", "apt", "systemd", "installed"})


def test_each_thing_that_is_missing_is_named() -> None:
    """Nothing else is reported."""
    assert RemoteFacts("m", ALL).missing(None) == []
    assert RemoteFacts("m", ALL - {"root"} | {"sudo"}).missing(None) == []
    assert RemoteFacts("m", ALL - {"installed"}).missing(Path("argosy.deb")) == []
    words = {"root": "must be root", "apt": "apt-get", "systemd": "systemd", "installed": "--package FILE"}
    for thing, part in words.items():
        (phrase,) = RemoteFacts("m", ALL - {thing}).missing(None)
        assert part in phrase


def test_docker_is_installed_only_where_there_is_none(monkeypatch: pytest.MonkeyPatch) -> None:
    """Debian's package would replace that of Docker's own repository."""
    commands: list[tuple[str, ...]] = []
    monkeypatch.setattr(Remote, "__init__", lambda *_: None)
    monkeypatch.setattr(Remote, "call", lambda _, command: commands.append(command))
    install_engine(Remote("m"), RemoteFacts("m", ALL | {"docker"}), print)
    assert commands == []
    install_engine(Remote("m"), RemoteFacts("m", ALL), print)
    (command,) = commands
    assert {"apt-get", "install", "docker.io", "apparmor"} <= set(command)
