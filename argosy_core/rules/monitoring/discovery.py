"""The addresses at which machines are scraped, and their form in Prometheus' HTTP service discovery.  Pure."""

from __future__ import annotations

import msgspec


class Target(msgspec.Struct, frozen=True):
    """A machine's listeners, each as ``HOST:PORT``, or empty if it has no such listener."""

    machine: str  # its name
    private: str
    external: str


class Targets(msgspec.Struct, frozen=True):
    """All machines of a cluster.  Lost ones are included, so that Prometheus reports them as down."""

    cluster: str
    targets: list[Target]


def document(found: Targets, is_private: bool) -> bytes:
    """Return the answer for a Prometheus inside the private network, or for one outside."""
    groups = [
        {"targets": [address], "labels": {"cluster": found.cluster, "instance": target.machine}}
        for target in found.targets
        if (address := target.private if is_private else target.external)
    ]
    return msgspec.json.encode(groups)
