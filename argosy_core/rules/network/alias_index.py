"""Derives the names within a network from its members, and recomputes only the aliases that a change touches.  Pure."""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from .names_table import NetworkNames


class Member(NamedTuple):
    """A decoded member record.  Members sort by their age, the oldest first."""

    revision: int
    key: bytes
    unit: str
    application: str
    address: str
    aliases: tuple[str, ...]


class AliasIndex:
    """The members of one network, by alias."""

    def __init__(self) -> None:
        self._holders: dict[str, list[Member]] = {}
        self._stale: set[tuple[str, str]] = set()  # pairs of an alias and an application
        self._names = NetworkNames()

    def add(self, member: Member) -> None:
        """Add a member."""
        for alias in member.aliases:
            self._holders.setdefault(alias, []).append(member)
            self._stale.add((alias, member.application))

    def remove(self, member: Member) -> None:
        """Remove a member that was added."""
        for alias in member.aliases:
            self._holders[alias].remove(member)
            if not self._holders[alias]:
                del self._holders[alias]
            self._stale.add((alias, member.application))

    def names(self, services: dict[str, tuple[str, ...]]) -> NetworkNames:
        """Return the names, given the services of each alias.  Earlier results stay as they are."""
        before = self._names
        for alias, _ in services.items() ^ before.services.items():
            self._stale.update((alias, member.application) for member in self._holders.get(alias, ()))
        addresses = dict(before.addresses)
        owners = sorted({owner for _, owner in self._stale if owner})
        own = {owner: dict(before.by_application.get(owner, {})) for owner in owners}
        for alias, owner in sorted(self._stale):
            holders = self._holders.get(alias, [])
            _enter(addresses, alias, () if alias in services else holders)
            if owner:
                has_service = any(service.endswith(f".{owner}") for service in services.get(alias, ()))
                _enter(own[owner], alias, () if has_service else [one for one in holders if one.application == owner])
        self._stale = set()
        by_application = {owner: names for owner, names in (before.by_application | own).items() if names}
        self._names = NetworkNames(services, addresses, by_application)
        return self._names


def _enter(addresses: dict[str, tuple[str, ...]], alias: str, holders: Iterable[Member]) -> None:
    """Set the addresses of an alias.

    A member has no lease, so a unit that has left a lost machine has several records.  The newest one counts.
    """
    if newest := {member.unit: member.address for member in sorted(holders)}:
        addresses[alias] = tuple(newest.values())
    else:
        addresses.pop(alias, None)
