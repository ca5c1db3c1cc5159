"""The leader's actor that removes shipped files and versions of secrets that no stored unit file names."""

from __future__ import annotations

import logging
import re
from typing import ClassVar

from argosy_core.rules.apps.records import RELEASES
from argosy_core.rules.apps.rehearsals.records import CANDIDATES
from argosy_core.rules.files.records import ARCHIVES, GRACE_S, PIECES, SECRET_VERSIONS, Offer
from argosy_core.rules.records import PLACES, SECRETS, UNITS, VERSIONS, key_of, name_in
from argosy_core.rules.unitfile.directives.files import FILE_VERSION_KEY, SECRET_VERSION_KEY
from argosy_core.store import commands
from argosy_core.store.commands import Operation
from argosy_core.store.store import Store, prefix_end
from kernel.defects import report_if_defect

from ...pace import Pace
from ...replica.messages import Query
from ..leader_actor import WRITE_S, LeaderActor, Round

logger = logging.getLogger("argosy.files")

#: Seconds between two searches.
COLLECT_S = 60.0
#: The records that contain unit files.
_WITH_TEXTS = (UNITS, VERSIONS, PLACES, RELEASES, CANDIDATES)
#: The version of a file, and the id of the version of a secret.
_NAMED_FILE = re.compile(rb" ([^ /]+/[0-9a-f]{64})")
_NAMED_SECRET = re.compile(rb"@[0-9a-f]{32}")
_FILE_MARK = FILE_VERSION_KEY.encode()
_SECRET_MARK = SECRET_VERSION_KEY.encode()
#: Searching a record is this many times faster than parsing it.
_FASTER = 16


class FileCollector(LeaderActor):
    """It reads no unit while nothing is stored, and writes only to delete."""

    PREFIXES: ClassVar[tuple[bytes, ...]] = (ARCHIVES, SECRET_VERSIONS)
    gather_s = COLLECT_S

    async def reconcile(self) -> Round:
        """Search once a minute."""
        try:
            await self._collect()
        except Exception as error:  # for example, there is no quorum
            report_if_defect(error)
            logger.info("unused files and secrets are removed later: %s", error)
        return Round(again_s=self.gather_s)

    async def _collect(self) -> None:
        """A client offers a version before it names it, so one whose offer is still old gets no new user."""
        now = self._ports.clock.wall()
        offers = {key: item for prefix in self.PREFIXES for key, item in self.items(prefix).items()}
        old = {key: item for key, item in offers.items() if now - Offer.load(item.value).offered > GRACE_S}
        if not old:
            return
        named = set[bytes]()
        pace = Pace(self)
        for value in await self.ask(self.raft_ref, Query(_records_with_versions, True), WRITE_S):
            named.update(_NAMED_SECRET.findall(value))
            if _FILE_MARK in value:
                named.update(map(_unescaped, _NAMED_FILE.findall(value)))
            await pace.spend(len(value) // _FASTER)
        for key, item in old.items():
            if _mention(key) not in named and self.may_decide:
                await self.decide([commands.modified_at(key, item.mod)], [commands.delete(key), _content(key)])


def _records_with_versions(store: Store) -> list[bytes]:
    values = (value for prefix in _WITH_TEXTS for value in store.live.distinct_values(prefix, prefix_end(prefix)))
    return sorted(value for value in values if _FILE_MARK in value or _SECRET_MARK in value)


def _mention(offer: bytes) -> bytes:
    """What the search finds in a record that names what was offered."""
    return offer[offer.rindex(b"@") :] if offer.startswith(SECRET_VERSIONS) else _unescaped(offer[len(ARCHIVES) :])


def _unescaped(version: bytes) -> bytes:
    """The name of a unit may have backslashes, which each level of JSON doubles."""
    return version.replace(b"\\", b"")


def _content(offer: bytes) -> Operation:
    """The step that deletes what was offered."""
    if offer.startswith(SECRET_VERSIONS):
        return commands.delete(key_of(SECRETS, name_in(SECRET_VERSIONS, offer)))
    pieces = key_of(PIECES, name_in(ARCHIVES, offer), "")
    return commands.delete_range(pieces, prefix_end(pieces))
