"""Removes images that nothing uses: their records, their blobs on this machine, and what this machine's engine pulled.

Nothing is removed on the strength of an outdated copy of the store. Without a quorum, only images that a newer pull
has replaced are removed.
"""

from __future__ import annotations

import logging
import math
from collections.abc import Callable
from functools import partial

import msgspec
from msgspec.structs import replace

from argosy_core.rules.images import copies, names
from argosy_core.rules.images.port import Images
from argosy_core.store import commands
from argosy_core.store.store import Store
from kernel.actor import Ref, handles
from kernel.ports.protocols import Clock
from transport.router import Router

from ..agent.agent import Voters
from ..operator.verbs import image as image_verbs
from ..replica.messages import Query, ReplicaStatus, Status
from ..store_client import StoreClient
from . import stored
from .layers import in_thread
from .messages import UNAVAILABLE, Clean, Cleaned, NoteSpares
from .stored import StoredImages

logger = logging.getLogger("argosy.images")

#: Seconds between checks of the free space, and between cleanings while there is enough.
CHECK_S = 30.0
CLEAN_S = 600.0
#: Seconds between looks at a cleaning that another has to wait for.
TURN_S = 0.1
#: Seconds for which an unused image of a registry stays. It may have been pulled for a coming deployment.
_GRACE_S = 24 * 3600.0


class ImageCleaner(StoreClient):
    """Runs on every machine; it does nothing on one that has never had an image."""

    def __init__(self, machine: str, images: Images, clock: Clock, raft_ref: Ref, router: Router) -> None:
        super().__init__(raft_ref)
        self._machine = machine
        self._images = images
        self._clock = clock
        self._router = router
        self._is_cleaning = False
        self._cleaned_at = -math.inf
        self._spares: set[str] = set()  # by their canonical names in the engine
        self._unused_since: dict[str, float] = {}  # likewise

    def on_start(self) -> None:
        """Check regularly, and when a pull makes space short."""
        self._images.on_shortage(self.in_turn(self._check))
        self.every(CHECK_S, self._check)

    async def _check(self) -> None:
        if self._images.is_used and not self._is_cleaning and (cleaned := await self._on_clean(Clean())).problem:
            logger.debug("unused images were not removed: %s", cleaned.problem)

    @handles(NoteSpares)
    def _on_note_spares(self, message: NoteSpares) -> None:
        self._spares.difference_update(map(names.in_engine, message.images))
        self._spares.update(map(names.in_engine, message.spares))

    @handles(Clean)
    async def _on_clean(self, message: Clean) -> Cleaned:
        while self._is_cleaning:  # one at a time: ``Layers.remove`` refers to the last listing
            await self.sleep(TURN_S)
        self._is_cleaning = True
        is_due = message.everything or abs(self._clock.wall() - self._cleaned_at) >= CLEAN_S
        if is_due and not message.only_superseded:
            self._cleaned_at = self._clock.wall()
        try:
            return await self._clean(message, is_due)
        finally:
            self._is_cleaning = False

    async def _clean(self, message: Clean, is_due: bool) -> Cleaned:
        """The engine comes first: if it shares a disk with the cluster's copies, those are the ones to keep."""
        try:
            cleaned = Cleaned(images=await self._clean_engine(is_due, message))
        except UNAVAILABLE as error:
            cleaned = Cleaned(problem=str(error))
        if isinstance(self.raft_ref.view, Voters) or message.only_superseded:
            return cleaned
        try:
            return replace(cleaned, bytes=await self._clean_disk(is_due, message.needed))
        except UNAVAILABLE as error:
            return replace(cleaned, problem=str(error))

    async def _work[T](self, work: Callable[[], T]) -> T:
        return await in_thread(self, self._images, work)

    async def _read[T](self, function: Callable[[Store], T]) -> T:
        answer: T = await self.ask(self.raft_ref, Query(function, linearizable=True), 6.0)
        return answer

    # -- the cluster's copies ----------------------------------------------------------------------

    async def _clean_disk(self, is_due: bool, needed: int) -> int:
        shortage = await self._work(self._images.layers.shortage) + needed
        if not is_due and shortage <= 0:
            return 0
        freed = await self._remove_blobs()
        return freed + (await self._remove_blobs() if await self._expire(shortage - freed) else 0)

    async def _remove_blobs(self) -> int:
        """The blobs are listed before the records are read: a push ends its claim only after it has written one."""
        unclaimed = await self._work(self._images.layers.unclaimed)
        if not unclaimed:
            return 0
        status: ReplicaStatus = await self.ask(self.raft_ref, Status(), 6.0)
        known, able = await self._read(lambda store: (StoredImages.read(store), stored.keepers(store, status)))
        kept = [image for image in known.images.values() if copies.is_kept_on(self._machine, image, able)]
        unwanted = set(unclaimed).difference(*(image.blobs for image in kept))
        return await self._work(partial(self._images.layers.remove, unwanted))

    async def _expire(self, shortage: int) -> bool:
        """Delete the records of unused images that this machine holds; returns whether there were any."""
        known = await self._read(StoredImages.read)
        own = {digest: image for digest, image in known.images.items() if self._machine in image.holders}
        if not copies.expired(own, known.tags, self._clock.wall(), shortage):
            return False  # None would go even if it were unused, so no file has to be read.
        unused = known.unused(await stored.usage_of(self, self._read))
        unused = {digest: image for digest, image in unused.items() if digest in own}
        expired = copies.expired(unused, known.tags, self._clock.wall(), shortage)[: stored.DELETIONS_MAX]
        if not expired or not (await self.change(commands.txn(*known.deletion(expired))))["succeeded"]:
            return False
        logger.info("removed unused images from the cluster: %s", ", ".join(unused[one].name for one in expired))
        return True

    # -- the engine's images -----------------------------------------------------------------------

    async def _clean_engine(self, is_due: bool, message: Clean) -> list[str]:
        """Remove the images that nothing needs, and then others while space is short."""
        engine = self._images.engine
        brought = await self._work(engine.brought)
        if not brought:
            return []
        if message.only_superseded:
            return await self._remove_superseded(brought, message.needed)

        async def is_short() -> bool:
            return message.everything or await self._is_crowded(message.needed)

        if not (is_due or await is_short()):
            return []
        await self._work(engine.remove_replaced)
        unused = await self._unused(brought[: image_verbs.NAMES_MAX])
        now = self._clock.wall()
        self._unused_since = {name: self._unused_since.get(name, now) for name in unused}
        kept = set(brought).difference(unused)
        removed = []
        for name in sorted(unused, key=lambda name: not names.local_digest(name)):
            may_go = names.local_digest(name) or now - self._unused_since[name] >= _GRACE_S or await is_short()
            if may_go and await self._work(partial(engine.remove, name, kept)):
                logger.info("removed the unused image %s from the engine", names.shortened(name))
                removed.append(name)
        removed += await self._remove_old_spares(kept)
        kept.difference_update(removed)
        removed += await self._remove_superseded([name for name in brought if name in kept], message.needed)
        return removed + await self._remove_spares(kept.difference(removed), message.needed)

    async def _is_crowded(self, needed: int) -> bool:
        engine = self._images.engine
        return await self._work(lambda: engine.is_crowded() or engine.is_short_of_space(needed))

    async def _remove_old_spares(self, used: set[str]) -> list[str]:
        """Remove the spares of earlier releases, which no failover would start."""
        spares = sorted(self._spares & used)[: image_verbs.NAMES_MAX]
        old = await self._unused(spares, recent=1) if spares else []
        removed = []
        for name in old:
            if await self._work(partial(self._images.engine.remove, name, used.difference(old))):
                logger.info("removed the spare image %s of an earlier release", names.shortened(name))
                removed.append(name)
        return removed

    async def _remove_spares(self, used: set[str], needed: int) -> list[str]:
        """While space is still short, remove the images that are here only for a failover."""
        engine = self._images.engine
        removed = []
        self._spares &= used
        for name in sorted(self._spares):
            is_short = await self._work(partial(engine.is_short_of_space, needed))
            if is_short and await self._work(partial(engine.remove, name, used - self._spares)):
                logger.warning("removed the spare image %s, because the disk is short of space", names.shortened(name))
                removed.append(name)
        return removed

    async def _remove_superseded(self, used: list[str], needed: int) -> list[str]:
        """While space is short, remove the images of earlier releases and of backups; a rollback fetches them again.

        The cluster has another copy of a pushed image.  A registry may have deleted its own, so the last one stays.
        """
        engine = self._images.engine
        removed = list[str]()

        is_short = partial(self._is_crowded, needed)
        pushed = [name for name in used if names.local_digest(name)]
        for recent, images in ((1, pushed), (2, [name for name in used if not names.local_digest(name)])):
            if images and await is_short():
                old: list[str] = await self._unused(images[: image_verbs.NAMES_MAX], recent)
                kept = set(used).difference(old)
                for name in old:
                    if await is_short() and await self._work(partial(engine.remove, name, kept)):
                        logger.info("removed %s of an earlier release from the engine", names.shortened(name))
                        removed.append(name)
        return removed

    async def _unused(self, images: list[str], recent: int = 0) -> list[str]:
        view = self.raft_ref.view
        control = self._router.ref(view.asked, "control") if isinstance(view, Voters) else self.system.find("control")
        unused = set(msgspec.convert(await self.ask(control, image_verbs.UNUSED(images, recent), 60.0), list[str]))
        return [name for name in images if name in unused]
