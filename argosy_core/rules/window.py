"""Which versions of Argosy work together: each release with the one before it and the one after it.  Pure.

Each refusal names the next step.  The launcher imports this module, so it needs only the standard library.
"""

from __future__ import annotations

import re
from collections.abc import Mapping

from .version import NAMED_MAX, VERSION, sort_key

#: The way across a larger gap.
AT_ONCE = "or stop all hosts and upgrade them at once, as docs/guides/upgrading.md describes"
#: By the first release that needs it, the Python of the package.
_PYTHONS = {0: "3.11", 12: "3.15"}


def release_number(version: str) -> int | None:
    """Return the place of a version in the series of releases, or None for any other text."""
    found = re.fullmatch(r"0\.([0-9]{1,4})\.[0-9]{1,4}", version)
    return int(found[1]) if found else None


def may_share(one: str, other: str) -> bool:
    """Return whether two versions work together.  A text that is no version proves no gap."""
    first, second = release_number(one), release_number(other)
    return first is None or second is None or abs(first - second) <= 1


def _next_from(version: str, goal: str) -> str:
    """Return the release that follows ``version`` on the way to ``goal``."""
    start, end = release_number(version) or 0, release_number(goal) or 0
    return f"0.{start + (1 if end > start else -1)}.0"


def refusal_to_install(wanted: str, running: Mapping[str, str]) -> str:
    """Return why a version must not start among machines with these versions by name, or an empty string."""
    apart = {name: version for name, version in sorted(running.items()) if not may_share(wanted, version)}
    if not apart:
        return ""
    oldest, *_, newest = sorted([wanted, *apart.values()], key=sort_key)
    if oldest == wanted:
        step = f"go back one version at a time, so install nothing older than {_next_from(newest, wanted)} for now"
    else:
        step = f"first upgrade to {_next_from(oldest, wanted)} with the client of that version, {AT_ONCE}"
    return f"Argosy {wanted} cannot share a cluster with {_listed(apart)}; {step}"


def refusal_of_host(version: str) -> str:
    """Return why this host keeps no link to one with this version, or an empty string."""
    if may_share(VERSION, version):
        return ""
    return (
        f"Argosy {version} and {VERSION} cannot share a cluster; upgrade the machine with {version} to the version "
        f"of the others, or if those have {version} too, put {_next_from(version, VERSION)} in the place of {VERSION}"
    )


def refusal_of_client(client: str, host: str) -> str:
    """Return why a client must not give commands to a host, or an empty string."""
    if may_share(client, host):
        return ""
    refusal = f"this client has Argosy {client}, and the cluster {host}, but only consecutive versions work together"
    if sort_key(client) < sort_key(host):
        return f"{refusal}; install the client of {host}"
    return f"{refusal}; use the client of {_next_from(host, client)}, and upgrade the cluster with it, {AT_ONCE}"


def python_of(version: str) -> str:
    """Return the Python that a version needs, and that its package brings."""
    return _PYTHONS[max(first for first in _PYTHONS if first <= (release_number(version) or 0))]


def refusal_of_python(wanted: str, launched: Mapping[str, str]) -> str:
    """Return why a slot with only this Argosy would not start on machines with these versions, or an empty string.

    A launcher starts only versions that are made for its own Python, so a machine's version tells which that is.
    An installation from the wheel may have a newer Python, but it lacks the libraries of the other version too.
    """
    needed = python_of(wanted)
    other = {name: version for name, version in sorted(launched.items()) if python_of(version) != needed}
    if not other:
        return ""
    return (
        f"Argosy {wanted} needs Python {needed} and its own versions of libraries, but a release that holds only "
        f"Argosy runs on those of each machine's installation, which was made for another version on {_listed(other)}; "
        f"first install the package of {wanted} there, with 'argosy machine add HOST --package FILE', or for an "
        "installation from the wheel, see docs/guides/upgrading.md"
    )


def _listed(versions: Mapping[str, str]) -> str:
    named = [f"{name} ({version})" for name, version in versions.items()]
    return ", ".join(named[:NAMED_MAX]) + (f" and {len(named) - NAMED_MAX} more" if len(named) > NAMED_MAX else "")
