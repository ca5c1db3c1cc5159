"""Names the services that a downgrade would harm. It also works with hosts of earlier versions."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from functools import cached_property
from typing import Protocol, TypeVar

from msgspec import Struct

from actors.operator.first_versions import MACHINE_VERSIONS, why_off
from actors.operator.verb import Query
from actors.operator.verbs import network as network_verbs
from actors.operator.verbs import unit as unit_verbs
from actors.operator.verbs import volume as volume_verbs
from fleet.network.subnets import cutting_off
from fleet.records import Desired
from fleet.unitfile import parser
from fleet.unitfile.container._store_access import wants_listener
from fleet.updates._newer_settings import LISTED_MAX, listed, newer_settings_of, service_of
from fleet.updates.rollbacks import about_unreadable
from fleet.version import ADDS_SUBNETS, EMPTIES_VOLUMES, LISTS_NEWER_SETTINGS, Feature, Scope, is_older

from .ssh_install import AddError

#: The first version that offers the store inside containers. Earlier ones take such a container for a sealed one that
#: has lost its seal, and kill it. They do read ``Keys=``, so no table of keys declares this.
_STORE_INSIDE_SINCE = "0.10.0"
#: The first version that answers a container's requests for the store's members and status.
_MEMBERS_INSIDE_SINCE = "0.11.0"
_Answer = TypeVar("_Answer")


class Fetch(Protocol):
    """Asks the cluster, and raises :class:`AddError` if it gets no answer."""

    def __call__(self, query: Query[_Answer]) -> _Answer:
        """Return the answer."""


class _File(Struct):
    """The part of a row of ``unit.files`` that is needed here."""

    unit: str
    hash: str
    desired: Desired


class Downgrade:
    """A change from the version ``present`` to the earlier version ``wanted``."""

    def __init__(self, fetch: Fetch, present: str, wanted: str) -> None:
        self._fetch = fetch
        self._present = present
        self._wanted = wanted

    def harms(self) -> Iterator[str]:
        """Yield a warning for each kind of harm, with the services and the remedy.

        A failed check is a warning too, because the downgrade may be the repair of a version that does not answer.
        """
        for check in (self._unreadable, self._killed, self._cut_off, self._half_restored, self._without_members):
            try:
                yield from check()
            except AddError as error:
                yield f"the downgrade may harm further services, which could not be listed: {error}"
                return

    def _unreadable(self) -> Iterator[str]:
        if self._voters_have(LISTS_NEWER_SETTINGS):  # Their tables may be newer than this client's.
            settings = self._fetch(unit_verbs.NEWER_SETTINGS.query(argosy=self._wanted))
        else:
            found = (newer_settings_of(file.unit, text, self._wanted) for file, text in self._files)
            settings = sorted({setting for of_file in found for setting in of_file})
        if settings:
            yield f"the downgrade stops services, because {self._wanted} {about_unreadable(settings, LISTED_MAX)}"

    def _killed(self) -> Iterator[str]:
        if self._loses(_STORE_INSIDE_SINCE) and (services := self._with_store_inside()):
            yield (
                f"{self._wanted} kills containers that have the store on their loopback, and only a restart policy "
                f"brings them back; first deploy these without x-argosy.keys or Keys=: {listed(services)}"
            )

    def _cut_off(self) -> Iterator[str]:
        is_due = self._loses(ADDS_SUBNETS) and self._voters_have(ADDS_SUBNETS)
        if units := self._fetch(network_verbs.FURTHER_UNITS.query()) if is_due else []:
            yield f"the downgrade {cutting_off(units)}"

    def _half_restored(self) -> Iterator[str]:
        rows = self._fetch(volume_verbs.LIST.query()) if self._loses(EMPTIES_VOLUMES) else []
        if volumes := sorted({row.volume for row in rows if row.state == "restoring"}):
            yield (
                f"{self._wanted} cannot continue a restore with --in-place, which would leave its services without "
                f"their data; wait until these volumes are restored: {listed(volumes)}"
            )

    def _without_members(self) -> Iterator[str]:
        is_due = self._loses(_MEMBERS_INSIDE_SINCE) and not self._loses(_STORE_INSIDE_SINCE)
        if is_due and (services := self._with_store_inside()):
            yield (
                f"{self._wanted} does not tell containers the store's members, so Patroni demotes its primary unless "
                f"it uses the v2 API with use_proxies; check whether these ask for the members: {listed(services)}"
            )

    def _with_store_inside(self) -> list[str]:
        """Return the launched services whose containers have the store on their loopback."""
        services = set[str]()
        for file, text in self._files:
            with suppress(ValueError):  # It is a timer, or only the hosts' version reads it.
                if file.desired is Desired.LAUNCHED and wants_listener(parser.load(file.unit, text)[0]):
                    services.add(service_of(file.unit))
        return sorted(services)

    def _loses(self, first_version: str) -> bool:
        return is_older(self._wanted, first_version) and not is_older(self._present, first_version)

    def _voters_have(self, version: str) -> bool:
        """Return whether every host that may answer knows the verbs of a version."""
        return not why_off([Feature(version, Scope.VOTERS)], self._fetch(MACHINE_VERSIONS))

    @cached_property
    def _files(self) -> list[tuple[_File, str]]:
        """The stored files with their texts. Of a template's instances, one stands for all that are alike."""
        rows = self._fetch(Query(unit_verbs.FILES(), list[_File]))
        distinct = {(service_of(row.unit), row.hash, row.desired): row for row in rows}
        return [(row, self._fetch(unit_verbs.CAT.query(unit=row.unit))) for row in distinct.values()]
