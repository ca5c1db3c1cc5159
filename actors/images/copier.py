"""Brings the blobs of pushed images to this machine: for its engine, for a push, and to replace a lost copy.

There is no coordinator.  Each machine that may keep images follows their records, and makes itself a holder of one that
lacks copies, or has all of them in another site.  A machine is recorded as a holder only once it has all blobs.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable
from functools import partial

from msgspec.structs import replace

from argosy_core.rules.images import copies
from argosy_core.rules.images.port import Download, Images
from argosy_core.rules.images.records import IMAGES, ImageRecord
from argosy_core.rules.records import ALIVE, key_of, name_in
from argosy_core.store import commands
from argosy_core.store.store import Item
from kernel.actor import Ref, handles
from kernel.errors import ArgosyError
from kernel.ports.protocols import Rng
from transport.router import Router

from ..agent.agent import Voters
from ..blobs.kinds import LAYER
from ..blobs.pieces import Sink, Source
from ..blobs.read_ahead import ReadAhead
from ..blobs.remote import RemoteStore
from ..blobs.transfer import Progress, Transfer, Unavailable
from ..pace import Pace
from ..replica.messages import Query, Range, ReplicaStatus, Status
from ..store_client import Mirror, StoreClient
from . import stored
from .layers import EngineSink, LayerStore, in_thread
from .messages import UNAVAILABLE, Gather

logger = logging.getLogger("argosy.images")

#: Seconds between checks of the copies, and until an image that could not be copied is tried again.
CHECK_S = 5.0
RETRY_S = 30.0
#: With more images, the checks are further apart, so that their share of a processor does not grow.
_IMAGES_PER_PERIOD = 2_000
#: Seconds that the answer to :class:`Gather` waits for the copy, and between looks at it.
GATHER_S = 5.0
LOOK_S = 0.05
#: Seconds to wait for the store when sources are chosen; without an answer, all are tried.
SOURCES_S = 2.0


class ImageCopier(StoreClient):
    """``is_member``: the machine has a copy of the store, and so may keep images."""

    def __init__(self, machine: str, is_member: bool, images: Images, rng: Rng, raft_ref: Ref, router: Router) -> None:
        super().__init__(raft_ref)
        self._machine = machine
        self._is_member = is_member
        self._images = images
        self._rng = rng
        self._router = router
        self._records: Mirror | None = None
        self._is_checking = False
        self._due: dict[str, float] = {}  # images that lack copies, and when this machine makes one
        self._gathering: set[str] = set()  # tickets
        self._failures: dict[str, Exception] = {}  # by ticket, until they are reported

    def on_start(self) -> None:
        """Serve the engine, and follow the images."""
        self._images.serve(self.in_turn(self._deliver))
        if self._is_member:
            self._records = self.mirror(IMAGES, lambda _: self._wake(), lambda *_: self._wake())

    # -- transfers -------------------------------------------------------------------------------

    async def _sources(self) -> list[Source]:
        """The machines that may have blobs: this one, then those that hold their leases, then the others."""
        view = self.raft_ref.view
        if isinstance(view, Voters):
            others = sorted(view.addresses)
        else:
            status: ReplicaStatus = await self.ask(self.raft_ref, Status(), SOURCES_S)
            others = [machine for machine in (*status.voters, *status.learners) if machine != self._machine]
        first = self._rng.below(len(others)) if others else 0
        others = others[first:] + others[:first]
        leases = await self.ask_all([(self.raft_ref, Range(key_of(ALIVE, one))) for one in others], SOURCES_S)
        lost = {one for one, got in zip(others, leases, strict=True) if isinstance(got, BaseException) or not got[1]}
        controls = [self._router.ref(machine, "control") for machine in sorted(others, key=lost.__contains__)]
        here = LayerStore(self, self._images, compresses=False)
        return [here, *(ReadAhead(self, RemoteStore(self, control, LAYER)) for control in controls)]

    async def _copy(self, blobs: Iterable[str], sink: Sink, is_wanted: Callable[[], bool] = lambda: True) -> None:
        async def report(_: Progress) -> bool:
            return is_wanted()

        await Transfer(self, LAYER, sink).run(blobs, await self._sources(), report)

    async def _deliver(self, download: Download) -> None:
        try:
            await self._copy([download.digest], EngineSink(self, self._images, download))
        except Unavailable as error:
            cause = f" ({error.cause})" if error.cause is not None else ""
            download.fail(f"no machine that answers has it{cause}; see 'argosy image list', or push it again")
        except UNAVAILABLE as error:
            download.fail(str(error))

    async def _claim(self, ticket: str, blobs: dict[str, int]) -> list[str]:
        return await in_thread(self, self._images, lambda: self._images.layers.claim(ticket, blobs))

    # -- pushes ----------------------------------------------------------------------------------

    @handles(Gather)
    async def _on_gather(self, message: Gather) -> bool:
        ticket = message.ticket
        until = self.now() + GATHER_S
        if ticket not in self._gathering and ticket not in self._failures:
            self._gathering.add(ticket)
            self.start_task(self._gather(ticket, message.blobs))
        while ticket in self._gathering and self.now() < until:
            await self.sleep(LOOK_S)
        if ticket in self._failures:
            raise self._failures.pop(ticket)
        return ticket not in self._gathering

    async def _gather(self, ticket: str, blobs: dict[str, int]) -> None:
        try:
            if missing := await self._claim(ticket, blobs):
                await self._copy(missing, LayerStore(self, self._images, ticket))
        except UNAVAILABLE as error:
            self._failures[ticket] = error
            self.after(RETRY_S, lambda: self._failures.pop(ticket, None))
        finally:
            self._gathering.discard(ticket)

    # -- lost copies -----------------------------------------------------------------------------

    def _items(self) -> dict[bytes, Item]:
        return self._records.items if self._records is not None else {}

    def _wake(self) -> None:
        if self._items() and not self._is_checking:
            self._is_checking = True
            self.start_task(self._keep_checking())

    async def _keep_checking(self) -> None:
        """A cluster without images has no timer."""
        while self._items():
            await self.sleep(CHECK_S * max(1.0, len(self._items()) / _IMAGES_PER_PERIOD))
            try:
                await self._check()
            except UNAVAILABLE as error:  # no quorum, or a failing disk: both are reported elsewhere
                logger.debug("the copies of images were not checked: %s", error)
        self._is_checking = False

    async def _keepers(self) -> list[str]:
        status: ReplicaStatus = await self.ask(self.raft_ref, Status(), 6.0)
        able: list[str] = await self.ask(self.raft_ref, Query(partial(stored.keepers, status=status)), 6.0)
        return able

    async def _domains(self, able: list[str]) -> copies.Domains:
        domains: copies.Domains = await self.ask(self.raft_ref, Query(partial(stored.domains, machines=able)), 6.0)
        return domains

    async def _check(self) -> None:
        """Give up images whose blobs are gone from this disk, and copy those that are due."""
        # before the disk: a record follows its blobs
        items = dict(self._items())
        able = await self._keepers()
        domains = await self._domains(able)
        sizes = await in_thread(self, self._images, self._images.layers.sizes)
        due: dict[str, float] = {}
        pace = Pace(self)
        for key, item in items.items():
            await pace.count()
            digest = name_in(IMAGES, key)
            image = ImageRecord.load(item.value)
            if self._machine in image.holders:
                if not image.blobs.items() <= sizes.items():
                    logger.warning("this machine's copy of the image %s is incomplete", image.name)
                    await self._set_holders(key, item, [one for one in image.holders if one != self._machine])
            elif copies.should_copy(self._machine, image, able, domains):
                due[digest] = self._due.get(digest, self.now() + copies.delay_s(self._machine, image, able, domains))
        self._due = due
        for digest in [digest for digest, when in due.items() if when <= self.now()]:
            try:
                await self._replace_copy(key_of(IMAGES, digest))
            except ArgosyError as error:
                logger.warning("an image that lacks copies cannot be copied to this machine: %s", error)
                self._due[digest] = self.now() + RETRY_S

    async def _replace_copy(self, key: bytes) -> None:
        able = await self._keepers()
        ticket = self._rng.token()
        domains = await self._domains(able)

        def is_wanted() -> bool:
            item = self._items().get(key)
            return item is not None and copies.should_copy(self._machine, ImageRecord.load(item.value), able, domains)

        if not is_wanted():
            return
        blobs = ImageRecord.load(self._items()[key].value).blobs
        try:
            await self._copy(await self._claim(ticket, blobs), LayerStore(self, self._images, ticket), is_wanted)
            is_complete = not await self._claim(ticket, blobs)
            able = await self._keepers()
            if is_complete and is_wanted():
                item = self._items()[key]
                holders = {*copies.holders(ImageRecord.load(item.value), able), self._machine}
                await self._set_holders(key, item, holders)
        finally:
            self._images.call(partial(self._images.layers.release, ticket), lambda *_: None)

    async def _set_holders(self, key: bytes, item: Item, holders: Iterable[str]) -> None:
        """If the record has changed meanwhile, the next check decides again."""
        image = replace(ImageRecord.load(item.value), holders=tuple(sorted(holders)))
        await self.change(commands.txn([commands.modified_at(key, item.mod)], [commands.put(key, image.dump())]))
