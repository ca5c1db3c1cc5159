"""Names the services that a downgrade would harm. It also works with hosts of earlier versions."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from functools import cached_property
from typing import Protocol

from actors.operator.first_versions import MACHINE_VERSIONS, why_off
from actors.operator.verb import Query
from actors.operator.verbs import cluster as cluster_verbs
from actors.operator.verbs import kv as kv_verbs
from actors.operator.verbs import network as network_verbs
from actors.operator.verbs import unit as unit_verbs
from actors.operator.verbs import volume as volume_verbs
from actors.operator.verbs.rows import FileRow
from fleet.apps.clones.records import PREVIEWS, PreviewSettings
from fleet.network._further_units import ADDRESSED, further_bridges, units_behind
from fleet.network.records import SUBNETS
from fleet.network.subnets import cutting_off
from fleet.records import Desired, name_in
from fleet.updates._downgrade_harms import (
    MEMBERS_INSIDE_SINCE,
    depending_on,
    ending_restores,
    has_store_inside,
    hiding_members,
    promoting_standby,
    refusing_previews,
    started_by,
)
from fleet.updates._newer_settings import LISTED_MAX, listed, newer_settings_of, service_in, service_of
from fleet.updates.rollbacks import about_unreadable
from fleet.version import (
    ADDS_SUBNETS,
    EMPTIES_VOLUMES,
    HAS_PREVIEWS,
    KEEPS_STANDBY,
    LISTS_NEWER_SETTINGS,
    Feature,
    Scope,
    is_older,
)

from .ssh_install import AddError

#: The first version that offers the store inside containers. Earlier ones take such a container for a sealed one that
#: has lost its seal, and kill it. They do read ``Keys=``, so no table of keys declares this.
_STORE_INSIDE_SINCE = "0.10.0"
#: The most keys that are read at once. A host answers in a single turn.
_KEYS_MAX = 10_000


class Vanished(AddError):
    """The cluster answers that what was asked for does not exist."""


class Fetch(Protocol):
    """Asks the cluster, and raises :class:`AddError` if it gets no answer."""

    def __call__[Answer](self, query: Query[Answer]) -> Answer:
        """Return the answer."""


class Downgrade:
    """A change from the version ``present`` to the earlier version ``wanted``."""

    def __init__(self, fetch: Fetch, present: str, wanted: str) -> None:
        self._fetch = fetch
        self._present = present
        self._wanted = wanted
        #: The services and units that :meth:`harms` has found to be harmed for certain.
        self.harmed = set[str]()

    def harms(self) -> Iterator[str]:
        """Yield a warning for each kind of harm, with the services and the remedy.

        A failed check is a warning too, because the downgrade may be the repair of a version that does not answer.
        """
        failure = None
        for check in (
            self._unreadable,
            self._killed,
            self._half_restored,
            self._without_members,
            self._second_vote,
            self._without_previews,
            self._cut_off,
            self._dependents,
        ):
            try:
                yield from check()
            except AddError as error:
                failure = error
        if failure is not None:
            yield f"the downgrade may harm further services, which could not be listed: {failure}"

    def _unreadable(self) -> Iterator[str]:
        if self._voters_have(LISTS_NEWER_SETTINGS):  # Their tables may be newer than this client's.
            settings = self._fetch(unit_verbs.NEWER_SETTINGS.query(argosy=self._wanted))
        else:
            found = (newer_settings_of(file.unit, text, self._wanted) for file, text in self._files)
            settings = sorted({setting for of_file in found for setting in of_file})
        if settings:
            self.harmed.update(map(service_in, settings))
            yield f"the downgrade stops services, because {self._wanted} {about_unreadable(settings, LISTED_MAX)}"

    def _killed(self) -> Iterator[str]:
        if self._loses(_STORE_INSIDE_SINCE) and (services := self._with_store_inside()):
            self.harmed.update(services)
            yield (
                f"{self._wanted} kills containers that have the store on their loopback, and only a restart policy "
                f"brings them back; first deploy these without x-argosy.keys or Keys=: {listed(services)}"
            )

    def _cut_off(self) -> Iterator[str]:
        if units := self._in_further_subnets() if self._loses(ADDS_SUBNETS) else []:
            self.harmed.update(units)
            yield f"the downgrade {cutting_off(units)}"

    def _half_restored(self) -> Iterator[str]:
        rows = self._fetch(volume_verbs.LIST.query()) if self._loses(EMPTIES_VOLUMES) else []
        if volumes := sorted({row.volume for row in rows if row.state == "restoring"}):
            yield f"{self._wanted} {ending_restores(volumes)}"

    def _without_members(self) -> Iterator[str]:
        """Name the services that may ask for the members. Most never do, so they stay outside ``harmed``."""
        is_due = self._loses(MEMBERS_INSIDE_SINCE) and not self._loses(_STORE_INSIDE_SINCE)
        if is_due and (services := self._with_store_inside()):
            yield f"{self._wanted} {hiding_members(services)}"

    def _second_vote(self) -> Iterator[str]:
        if self._loses(KEEPS_STANDBY):
            votes = self._fetch(cluster_verbs.VOTERS.query())
            if harm := promoting_standby(votes.size, votes.voters, votes.standby):
                yield f"{self._wanted} {harm}"

    def _without_previews(self) -> Iterator[str]:
        stored = [] if is_older(self._wanted, HAS_PREVIEWS) else self._stored(PREVIEWS)
        routes = {name_in(PREVIEWS, key): PreviewSettings.load(value).route for key, value in stored}
        if harm := refusing_previews(routes, self._wanted):
            yield f"{self._wanted} {harm}"

    def _dependents(self) -> Iterator[str]:
        """Name the services that need those of the earlier checks. They stay outside ``harmed``, and so are judged."""
        if self.harmed and (services := depending_on(self.harmed, self._launched_files())):
            yield (
                "further services depend on those, and may fail with them; remove the causes above, "
                f"or first stop these, and their timers if they have any: {listed(services)}"
            )

    def _in_further_subnets(self) -> list[str]:
        """Return the units there, also in a repeated downgrade, when a voter of the earlier version may answer."""
        if self._voters_have(ADDS_SUBNETS):
            return self._fetch(network_verbs.FURTHER_UNITS.query())
        bridges = further_bridges(value for _, value in self._stored(SUBNETS))
        prefixes = ADDRESSED if bridges else ()
        return sorted({unit for prefix in prefixes for unit in units_behind(bridges, self._stored(prefix))})

    def _stored(self, prefix: bytes) -> list[tuple[bytes, bytes]]:
        """Return the keys below a prefix with their values, if those are text, as records are."""
        items = self._fetch(kv_verbs.LIST.query(key=prefix.decode(), limit=_KEYS_MAX + 1)).items
        if len(items) > _KEYS_MAX:
            raise AddError(f"there are more than {_KEYS_MAX} records below {prefix.decode()}")
        return [(item.key.encode(), item.value.encode()) for item in items if isinstance(item.value, str)]

    def _with_store_inside(self) -> list[str]:
        """Return the launched services whose containers have the store on their loopback."""
        return sorted({service_of(unit) for unit, text in self._launched_files() if has_store_inside(unit, text)})

    def _launched_files(self) -> list[tuple[str, str]]:
        """Return the units that are launched, or whose timer is, with their texts."""
        scheduled = {started_by(file.unit, text) for file, text in self._files if file.desired is Desired.LAUNCHED}
        return [
            (file.unit, text)
            for file, text in self._files
            if file.desired is Desired.LAUNCHED or service_of(file.unit) in scheduled
        ]

    def _loses(self, first_version: str) -> bool:
        return is_older(self._wanted, first_version) and not is_older(self._present, first_version)

    def _voters_have(self, version: str) -> bool:
        """Return whether every host that may answer knows the verbs of a version."""
        return not why_off([Feature(version, Scope.VOTERS)], self._fetch(MACHINE_VERSIONS))

    @cached_property
    def _files(self) -> list[tuple[FileRow, str]]:
        """The stored files with their texts. Of a service's instances, one stands for all that are alike."""
        alike: dict[tuple[str, str, Desired], list[FileRow]] = {}
        for row in self._fetch(unit_verbs.FILES.query()):
            name = row.unit if row.unit.endswith(".timer") else service_of(row.unit)  # Each may start another job.
            alike.setdefault((name, row.hash, row.desired), []).append(row)
        found = []
        for rows in alike.values():
            for row in rows:
                with suppress(Vanished):
                    found.append((row, self._fetch(unit_verbs.CAT.query(unit=row.unit))))
                    break
        return found
