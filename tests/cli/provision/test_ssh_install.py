"""What `machine add` reports about a machine on which a host cannot be installed."""

from __future__ import annotations

from pathlib import Path

from cli.provision.ssh_install import RemoteFacts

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
