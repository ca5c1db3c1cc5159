"""Chooses the release of Debian for an image, and its sources, from those that apt has on this machine."""

from __future__ import annotations

from collections.abc import Collection
from typing import NamedTuple

from .tools import ImageError, run

#: The code names of the releases that an image can be.
SUITES = {12: "bookworm", 13: "trixie"}
_SECURITY = "-security"


class Source(NamedTuple):
    """A source of Debian's packages."""

    mirror: str
    suite: str  # a code name, such as bookworm-security
    component: str

    @property
    def pocket(self) -> str:
        """What follows the name of the release, such as ``-security``."""
        return "".join(self.suite.partition("-")[1:])


def offered() -> list[Source]:
    """Return the sources whose lists apt has fetched."""
    fields = "$(REPO_URI) $(CODENAME) $(COMPONENT)"
    found = run("apt-get", "indextargets", "--format", fields, "Created-By: Packages", "Origin: Debian")
    return [Source(*line.rsplit(" ", 2)) for line in found.splitlines()]


def default_release(sources: Collection[Source]) -> int:
    """Return 12 wherever apt offers it, so that no existing job upgrades Ceph by surprise."""
    return 12 if any(source.suite == SUITES[12] for source in sources) else 13


def of_release(release: int, sources: Collection[Source]) -> list[Source]:
    """Return the sources of a release.  If apt has only other releases, their mirrors are used."""
    suite = SUITES[release]
    if any(source.suite == suite for source in sources):
        return sorted({source for source in sources if source.suite.startswith(suite)})
    if all(source.pocket for source in sources):
        raise ImageError("apt on this machine knows no mirror of Debian: add one to /etc/apt, and run apt-get update")
    usual = (source for source in sources if source.pocket in ("", "-updates", _SECURITY))
    return sorted({source._replace(suite=suite + source.pocket) for source in usual})


def has_security_updates(sources: Collection[Source]) -> bool:
    """Return whether the sources include Debian's security updates."""
    return any(source.pocket == _SECURITY for source in sources)
