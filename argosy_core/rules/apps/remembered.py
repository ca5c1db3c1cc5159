"""What is kept of an application until it has a live release.  Pure.

It was removed without its volumes, its cluster is being rebuilt, or its first release has not succeeded yet.
"""

from __future__ import annotations

from msgspec.structs import replace

from ..ingress.claims import claims_of
from ..records import Record
from . import choices, identity, maintenance, way_back
from .choices import Choice, Kind
from .records import AppRecord, BackupSchedule, Checkout, Contents, Window

#: :class:`Remembered` by application, until an administrator's next release of it is live.
REMEMBERED = b"/_argosy/app-remembered/"
#: The most removed applications that a cluster remembers.
REMEMBERED_MAX = 1_000


class Remembered(Record, frozen=True, omit_defaults=True):
    """The last live release of an application, and the window and the backups with which its next one starts."""

    contents: Contents = Contents()
    checkout: Checkout | None = None
    window: Window | None = None
    backups: BackupSchedule | None = None
    #: Whether the contents are those of a first release instead, and no release has been live.
    is_attempt: bool = False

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

    @property
    def is_only_origin(self) -> bool:
        """Whether it only tells which project the application came from."""
        return not self.contents.parts and self.window is None and self.backups is None

    def without_snapshots(self) -> Remembered:
        """Return the record for another cluster, which has neither the volumes nor their snapshots."""
        return replace(self, window=self.window and replace(self.window, copies={}), backups=None)


class _Origin(Record, frozen=True):
    checkout: Checkout | None = None


def checkout_in(value: bytes) -> Checkout | None:
    """Return the checkout in a stored :class:`Remembered`, without decoding its unit files."""
    return _Origin.load(value).checkout


def holds_only_origin(value: bytes) -> bool:
    """Return :attr:`Remembered.is_only_origin` of a stored record, without decoding any unit files."""
    return b'"content"' not in value and Remembered.load(value).is_only_origin


def at_first_attempt(new: Contents, checkout: Checkout | None, earlier: Remembered | None) -> Remembered | None:
    """Return what the next attempt starts with if a first release fails, or None if ``earlier`` stays as it is.

    The release already has the choices that were remembered for its project, except those that its options removed.
    """
    earlier = earlier or Remembered()
    is_attempt = earlier.is_attempt or not earlier.contents.parts
    attempt = Remembered(new, checkout, earlier.window, earlier.backups, is_attempt)
    if attempt.choices:
        return attempt
    is_same_project = identity.may_continue(checkout, earlier.checkout, new.parts, earlier.contents.parts)
    return attempt if earlier.choices and is_same_project else None


def at_removal(record: AppRecord, live: Contents, earlier: Remembered | None) -> Remembered | None:
    """Return what to remember of an application, if anything.  ``earlier`` is what no release has applied yet."""
    found = at_rebuild(record, live, earlier)
    if found.window is not None and (found.window.is_restored or not found.window.migration):
        found = replace(found, window=None)
    if found.has_decisions or found.window:
        return found
    return Remembered(checkout=record.checkout) if record.checkout is not None else None


def with_backups(kept: Remembered | None, backups: BackupSchedule | None) -> Remembered | None:
    """Add the backups of an application whose volumes outlive it."""
    return replace(kept or Remembered(), backups=backups) if backups is not None else kept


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
    earlier = earlier and replace(earlier, backups=None)
    if earlier is None or earlier.is_only_origin or found.has_decisions:
        return found
    return replace(earlier, window=found.window)
