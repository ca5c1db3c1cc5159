"""What is kept of an application that was removed without its volumes, or whose cluster is being rebuilt.  Pure."""

from __future__ import annotations

from msgspec.structs import replace

from ..ingress.claims import claims_of
from ..records import Record
from . import choices, maintenance, way_back
from .choices import Choice, Kind
from .records import AppRecord, Checkout, Contents, Window

#: :class:`Remembered` by application, until an administrator's next release of it is live.
REMEMBERED = b"/_argosy/app-remembered/"
#: The most removed applications that a cluster remembers.
REMEMBERED_MAX = 1_000


class Remembered(Record, frozen=True, omit_defaults=True):
    """The last live release of an application, and the window with which its next one starts."""

    contents: Contents = Contents()
    checkout: Checkout | None = None
    window: Window | None = None

    @property
    def choices(self) -> list[Choice]:
        """The choices to make again.  Each deployment finds the networks to join by itself."""
        found = choices.read(self.contents.texts())
        return [choice for choice in found if choice.kind not in (Kind.NETWORK, choices.FILE_ROUTE)]

    @property
    def has_protections(self) -> bool:
        """Whether one of its routes kept visitors out."""
        files = self.contents.by_name().items()
        return any(claim.options.protections for unit, text in files for claim in claims_of(unit, text))

    @property
    def has_decisions(self) -> bool:
        """Whether it has choices or protections, which then replace any that were remembered before."""
        return bool(self.choices) or self.has_protections

    def without_snapshots(self) -> Remembered:
        """Return the record for another cluster."""
        return replace(self, window=self.window and replace(self.window, copies={}))


def at_removal(record: AppRecord, live: Contents, earlier: Remembered | None) -> Remembered | None:
    """Return what to remember of an application, if anything.  ``earlier`` is what no release has applied yet."""
    found = at_rebuild(record, live, earlier)
    if found.window is not None and (found.window.is_restored or not found.window.migration):
        found = replace(found, window=None)
    return found if found.has_decisions or found.window else None


def with_repository(kept: Remembered | None, repository: str) -> Remembered | None:
    """Note how the backup from before a failed migration is restored once the removal has ended the backups.

    The advice never adds ``--trust`` by itself, because an operator may have named that backup.
    """
    if kept is None or kept.window is None or not kept.window.backup or kept.window.restore_with:
        return kept
    return replace(kept, window=replace(kept.window, restore_with=way_back.restore_arguments(repository)))


def at_rebuild(record: AppRecord, live: Contents, earlier: Remembered | None) -> Remembered:
    """Return what an application of a lost cluster starts with in the new one."""
    found = Remembered(live, record.checkout, maintenance.inherited(record))
    return replace(earlier, window=found.window) if earlier is not None and not found.has_decisions else found
