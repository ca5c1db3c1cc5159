"""The groups of machines whose loss a cluster should survive: each of its sites, and each of its providers."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping
from enum import StrEnum
from typing import NamedTuple

from .sites import UNLABELLED, describe_site, provider_of, site_of


class Location(NamedTuple):
    """The site and the provider of a machine."""

    site: str = UNLABELLED
    provider: str = ""

    @classmethod
    def of(cls, labels: Mapping[str, str]) -> Location:
        """Return the location that a machine's labels describe."""
        return cls(site_of(labels), provider_of(labels))


class Level(StrEnum):
    """The kinds of failure domains. Each value is also the label that names such a domain."""

    SITE = "site"
    PROVIDER = "provider"


class Domain(NamedTuple):
    """A site or a provider, with the ids of its machines."""

    level: Level
    name: str
    machines: frozenset[str]

    def __str__(self) -> str:
        return describe_site(self.name) if self.level is Level.SITE else f"provider {self.name}"


def domains_of(locations: Mapping[str, Location]) -> list[Domain]:
    """Return the sites of these machines if there are several, and then their providers if there are several."""
    sites: dict[str, set[str]] = defaultdict(set)
    providers: dict[str, set[str]] = defaultdict(set)
    for machine, location in locations.items():
        sites[location.site].add(machine)
        if location.provider:
            providers[location.provider].add(machine)
    return [
        Domain(level, name, frozenset(groups[name]))
        for level, groups in ((Level.SITE, sites), (Level.PROVIDER, providers))
        if len(groups) > 1
        for name in sorted(groups)
    ]
