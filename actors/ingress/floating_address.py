"""The actor that configures the keepalived of its machine.  It follows nothing on a machine without that unit."""

from __future__ import annotations

from functools import partial

from argosy_core.rules.ingress.floating import FAREWELL_S, FLOATING, Announcer, Floating, Holding, Share
from argosy_core.rules.ingress.front import FRONT, Front
from argosy_core.rules.ingress.proxy import ProxyError
from argosy_core.rules.ingress.records import SERVING
from argosy_core.rules.reach.records import REACH, Reach
from argosy_core.rules.records import key_of
from argosy_core.store.store import Item
from kernel.actor import Ref, handles

from ..local.identity import Identity
from ..store_client import Mirror, StoreClient
from .messages import INGRESS, FinishRequests, PrepareProxy, ReadHolding, ReleaseProxy, ReloadProxy

#: Seconds between two looks at keepalived.  A new machine must hear from the holder within 3 s.
LOOK_S = 1.0
#: Seconds that a start waits for the store, and between two looks at it.
READ_S = 2.0
POLL_S = 0.02
#: Seconds after the loss or arrival of an ingress at which the holder repeats its command: when the other's has most
#: likely ended, and when it surely has.
REPEAT_AFTER_S = (5.0, 40.0)


class FloatingAddress(StoreClient):
    """keepalived decides who holds the address; this actor only tells it of its peers, and reports its problems."""

    def __init__(self, identity: Identity, announcer: Announcer, raft_ref: Ref) -> None:
        super().__init__(raft_ref)
        self._identity = identity
        self._announcer = announcer
        self._reach_key = key_of(REACH, identity.id)
        self._settings: list[Mirror] = []  # empty while this machine has no keepalived

    def on_start(self) -> None:
        """Take over a keepalived that is already there."""
        if self._announcer.is_set_up():
            self._activate()

    def _activate(self) -> None:
        if not self._settings:
            floating = self.mirror(FLOATING, on_change=self._on_floating, is_single=True)
            self._settings = [floating, *(self.mirror(key, is_single=True) for key in (FRONT, self._reach_key))]
            self.mirror(SERVING, on_change=self._on_serving)
            self.start_task(self._watch(self._settings))

    def _share(self) -> Share | None:
        values = {key: item.value for mirror in self._settings for key, item in mirror.items.items()}
        if FLOATING not in values or not all(mirror.ready for mirror in self._settings):
            return None
        front = Front.load(values[FRONT]) if FRONT in values else Front()
        yields = self._reach_key in values and Reach.load(values[self._reach_key]).yields_address
        return Share(
            Floating.load(values[FLOATING]), self._identity.id, self._identity.name, front.proxy_protocol, yields
        )

    def _on_serving(self, key: bytes, item: Item | None, before: Item | None) -> None:
        """A machine that is cut off takes the address at the provider, at once or when its network returns."""
        if item is None or before is None:
            self._repeat_command()

    def _on_floating(self, key: bytes, item: Item | None, before: Item | None) -> None:
        """A recovered cluster writes the same settings again when it hears from a machine that it has left behind."""
        if item is not None and before is not None and item.value == before.value:
            self._repeat_command()

    def _repeat_command(self) -> None:
        for seconds in REPEAT_AFTER_S:
            self.after(seconds, self._announcer.repeat_command)

    @handles(PrepareProxy)
    async def _on_prepare(self, _: PrepareProxy) -> str:
        self._activate()
        deadline = self.now() + READ_S
        while self._share() is None and self.now() < deadline:
            await self.sleep(POLL_S)
        await self.outcome(partial(self._announcer.prepare, self._share()))
        return self._announcer.directory

    @handles(FinishRequests)
    async def _on_finish_requests(self, _: FinishRequests) -> None:
        """A reload makes HAProxy close each persistent connection after its next response."""
        deadline = self.now() + FAREWELL_S
        share = self._share()
        has_successor = share is not None and len(share.floating.peers) > 1
        if not (has_successor and await self.outcome(self._announcer.close_entrance)):
            return
        if (ingress := self.system.find(INGRESS)) is not None:
            ingress.offer(ReloadProxy())
        while await self.outcome(self._announcer.has_visitors):
            if self.now() >= deadline:
                await self.outcome(self._announcer.dismiss_visitors)
                return
            await self.sleep(POLL_S)

    @handles(ReleaseProxy)
    def _on_release(self, _: ReleaseProxy) -> None:
        self.drop_mirrors()
        self._settings = []
        self._announcer.remove()
        self._report("")

    @handles(ReadHolding)
    async def _on_read(self, message: ReadHolding) -> Holding:
        if not self._settings or self._settings[0].revision < message.revision:
            return Holding("starting")
        return await self._apply()

    async def _apply(self) -> Holding:
        try:
            holding: Holding = await self.outcome(partial(self._announcer.apply, self._share()))
        except ProxyError as error:
            return Holding("unknown", str(error))
        return holding

    async def _watch(self, settings: list[Mirror]) -> None:
        while settings is self._settings:
            holding = await self._apply()
            self._report(holding.problem if self._settings else "")
            await self.sleep(LOOK_S)

    def _report(self, problem: str) -> None:
        self.system.problems.report("floating-address", problem and f"floating address: {problem}")
