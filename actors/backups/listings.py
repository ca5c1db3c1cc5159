"""The listings of repositories that a volume worker makes for other actors.

A listing may take minutes, and outgrow a message.  So the caller repeats its request: it first gets the progress, and
then the snapshots page by page.
"""

from __future__ import annotations

from dataclasses import dataclass
from itertools import islice

from msgspec import Struct

from argosy_core.rules.backups import listing_pages
from kernel.actor import Actor
from kernel.ports.backups import ListingProgress, Repository, Snapshot
from kernel.ports.protocols import VolumeError, Volumes

#: Seconds for which a request waits for the end of its listing.
_POLL_S = 1.0
#: Seconds between two checks of that.
_CHECK_S = 0.02
#: Seconds for which a finished listing waits to be collected.
_KEPT_S = 600.0


class FollowListing(Struct, frozen=True, tag="FollowListing"):
    """Begin a listing, or continue the one with this ``token``.  Answer: :class:`ListingPage`."""

    repository: Repository
    token: str
    #: the number of snapshots that the caller has received
    offset: int = 0


class ListingPage(Struct, frozen=True):
    """The progress of a listing, and once it has ended, its next snapshots."""

    progress: ListingProgress
    snapshots: list[Snapshot] = []
    is_last: bool = False


@dataclass(slots=True)
class _Job:
    outcome: list[Snapshot] | BaseException | None = None


class Listings:
    """The listings that are running on this machine, or waiting to be collected."""

    def __init__(self, volumes: Volumes) -> None:
        self._volumes = volumes
        self._jobs: dict[str, _Job] = {}

    async def follow(self, actor: Actor, request: FollowListing) -> ListingPage:
        """Answer a request in a turn of ``actor``."""
        job = self._jobs.get(request.token) or self._begin(actor, request)
        answer_at = actor.now() + _POLL_S
        while job.outcome is None:
            if actor.now() >= answer_at:
                return ListingPage(self._volumes.listing_progress(request.repository))
            await actor.sleep(_CHECK_S)
        if isinstance(job.outcome, BaseException):
            raise job.outcome
        total = len(job.outcome)
        page = listing_pages.first_page(islice(job.outcome, request.offset, None))
        if is_last := request.offset + len(page) >= total:
            self._jobs.pop(request.token, None)
        return ListingPage(ListingProgress(total, total), page, is_last)

    def _begin(self, actor: Actor, request: FollowListing) -> _Job:
        if request.offset:
            raise VolumeError("the listing of the repository was interrupted; repeat the command")
        job = self._jobs[request.token] = _Job()

        def ended(snapshots: list[Snapshot] | None, error: BaseException | None) -> None:
            job.outcome = error or snapshots
            actor.after(_KEPT_S, lambda: self._jobs.pop(request.token, None))

        self._volumes.call(lambda: self._volumes.snapshots(request.repository, False), actor.in_turn(ended))
        return job
