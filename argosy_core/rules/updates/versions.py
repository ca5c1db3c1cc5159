"""Names and compares the versions of the machines' packages.  Pure."""

from __future__ import annotations

import hashlib
from collections.abc import Collection, Iterable, Mapping

from ..records import MachineRecord

#: The most pending packages that a machine's record names, and the most that a turn names of those that it installs.
PACKAGES_MAX = 100
INSTALLED_MAX = 5000


def digest(lines: Iterable[str]) -> str:
    """Return a short hash that does not depend on the order of the lines."""
    return hashlib.sha256("\n".join(sorted(lines)).encode()).hexdigest()[:8]


def listed(versions: Mapping[str, str], limit: int = PACKAGES_MAX) -> tuple[str, ...]:
    """Return each package as ``NAME VERSION``.  One digest stands for all beyond the limit."""
    packages = sorted(f"{name} {version}".strip() for name, version in versions.items())
    if rest := packages[limit:]:
        return (*packages[:limit], f"{len(rest)} further packages ({digest(rest)})")
    return tuple(packages)


def select(
    pending: Mapping[str, str], kept: Iterable[tuple[str, str]], allowed: Collection[str] | None
) -> dict[str, str]:
    """Return the newest allowed version of each pending package.  ``kept`` has earlier ones too, the oldest first."""
    soaked = set(allowed or ())
    if allowed is None or any(soaked.issuperset(listed(pending, limit)) for limit in (INSTALLED_MAX, PACKAGES_MAX)):
        return dict(pending)
    return {name: version for name, version in kept if name in pending and f"{name} {version}".strip() in soaked}


def named(packages: Iterable[str]) -> dict[str, str]:
    """Return the entries of a list from :func:`listed` by the names of their packages, without its digest."""
    return {entry.partition(" ")[0]: entry for entry in packages if entry.count(" ") <= 1}


def platform_of(machine: MachineRecord) -> str:
    """Return the distribution and the architecture.  Only machines that share both get the same packages."""
    name = machine.distribution.name if machine.distribution is not None else ""
    return f"{name} {machine.architecture}".strip()


def alike(machines: Iterable[MachineRecord]) -> list[list[str]]:
    """Group the names of the machines by their packages, the largest group first.  Unknown ones are left out."""
    groups: dict[tuple[str, str], list[str]] = {}
    for machine in machines:
        if machine.distribution is not None and (contents := machine.distribution.digest or machine.system):
            groups.setdefault((platform_of(machine), contents), []).append(machine.name)
    return sorted(map(sorted, groups.values()), key=lambda names: (-len(names), names))
