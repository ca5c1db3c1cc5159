"""The leader's requests for standby images: it asks machines which images they have, and has them fetch one."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import suppress
from enum import Enum, auto

import msgspec

from argosy_core.rules.images.port import LocalImage
from argosy_core.rules.images.standby import Need
from argosy_core.rules.records import SECRETS, key_of
from argosy_core.rules.unitfile import secrets
from kernel.defects import report_if_defect
from kernel.errors import StillPulling, code_of
from transport.router import Router

from ...agent.errors import NotAllowed
from ...operator.command import Command
from ...operator.verbs import deploy as deploy_verbs
from ...operator.verbs.image import FIND_HERE, STOCK_HERE, Stock
from ...replica.messages import Query
from ..deployment.fetches import FETCH_S, REPORT_S, control_of
from ..leader_actor import LeaderActor

#: Seconds to wait for the list of a machine's images.
_STOCK_S = 3.0
#: Seconds without progress after which a fetch counts as failed, and at least between two of its requests.
_IDLE_S = 300.0
_PAUSE_S = 1.0
#: During a pull, the disk holds the image's layers both packed and unpacked.
_ROOM_FACTOR = 2


class Fetched(Enum):
    """How a fetch has ended."""

    DONE = auto()
    #: The machine has an image of its own under that tag, which is not replaced.
    OWN = auto()
    #: A start on that machine would fail too.
    REFUSED = auto()
    #: The machine would try only for a unit of its own.
    DECLINED = auto()


class StandbyRequests:
    """Sends the requests of one actor."""

    def __init__(self, actor: LeaderActor, here: str, router: Router) -> None:
        self._actor = actor
        self._here = here
        self._router = router

    async def stocks(self, asked: Mapping[str, Mapping[str, bool]]) -> dict[str, Stock]:
        """Return the answers that arrive in time. ``asked`` has each machine's images, and whether they are spares."""
        requests = {
            machine: STOCK_HERE(list(images), spares=[image for image, is_spare in images.items() if is_spare])
            for machine, images in asked.items()
        }
        return await self._ask_all(requests, _STOCK_S) if requests else {}

    async def _ask_all(self, requests: Mapping[str, Command], seconds: float) -> dict[str, Stock]:
        questions = [
            (control_of(self._actor, self._here, self._router, machine), request)
            for machine, request in requests.items()
        ]
        stocks = {}
        for machine, answer in zip(requests, await self._actor.ask_all(questions, seconds), strict=True):
            with suppress(msgspec.ValidationError):  # An error tells nothing.
                stocks[machine] = msgspec.convert(answer, Stock)
        return stocks

    async def fetch(
        self, need: Need, machine: str, is_wanted: Callable[[], bool], margin: int = 1, is_spare: bool = False
    ) -> tuple[Fetched, str]:
        """Have a machine pull an image, and wait while that makes progress. Return the outcome with its reason.

        For a spare, the machine needs ``margin`` times the estimated room. ``is_spare`` says that it has one already.
        """
        actor = self._actor
        if need.follows_tag and not is_spare:
            stock = (await self._ask_all({machine: STOCK_HERE([need.image])}, FETCH_S)).get(machine)
            if stock is None or stock.sizes:
                return (Fetched.OWN, "") if stock else (Fetched.DECLINED, "its container engine does not answer")
        if not need.is_urgent and not await self._has_room(need, machine, margin):
            return Fetched.DECLINED, "its disk is short of space"
        digest = await self._digest_on(need.source, need.image) if need.follows_tag else ""
        advanced_at = actor.now()
        while is_wanted() and actor.now() - advanced_at < _IDLE_S:
            again_at = actor.now() + _PAUSE_S
            try:
                why = await self._ask_to_fetch(need, machine, digest)
            except Exception as error:  # The pull continues, and the next request joins it.
                report_if_defect(error)
                if code_of(error) == NotAllowed.code:
                    return Fetched.DECLINED, "an agent gets the registry's login only when a unit moves to it"
                if code_of(error) == StillPulling.code:
                    advanced_at = actor.now()
            else:
                return Fetched.REFUSED if why else Fetched.DONE, why
            await actor.sleep(max(0.0, again_at - actor.now()))
        return Fetched.REFUSED, f"its download has made no progress for {_IDLE_S:g} s"

    async def is_current(self, need: Need) -> bool:
        """Return whether a tag stands for the same image on the source and on the target.  In doubt it does."""
        digests = {await self._digest_on(machine, need.image, _STOCK_S) for machine in (need.source, need.target)}
        return len(digests) == 1 or "" in digests

    async def _digest_on(self, machine: str, image: str, seconds: float = FETCH_S) -> str:
        """Return the digest under which a registry has a machine's copy of an image, or an empty string."""
        control = control_of(self._actor, self._here, self._router, machine)
        (answer,) = await self._actor.ask_all([(control, FIND_HERE(image))], seconds)
        with suppress(msgspec.ValidationError):
            found = msgspec.convert(answer, LocalImage)
            return found.digest if found.is_in_registry else ""
        return ""

    async def _ask_to_fetch(self, need: Need, machine: str, digest: str) -> str:
        actor = self._actor
        login = key_of(SECRETS, secrets.login_of(secrets.registry_of(need.image)))
        has_login = await actor.ask(actor.raft_ref, Query(lambda store: login in store.live), FETCH_S)
        request = deploy_verbs.FETCH_HERE(need.unit, need.content, has_login, within=REPORT_S, digest=digest)
        return str(await actor.ask(control_of(actor, self._here, self._router, machine), request, FETCH_S))

    async def _has_room(self, need: Need, machine: str, margin: int) -> bool:
        """In doubt it has: a machine ends a pull that would fill its disk."""
        stocks = await self._ask_all({need.source: STOCK_HERE([need.image])}, FETCH_S)
        size = stocks.get(need.source, Stock()).sizes.get(need.image, 0)
        stocks = await self._ask_all({machine: STOCK_HERE([], needed=margin * _ROOM_FACTOR * size)}, FETCH_S)
        return not stocks.get(machine, Stock()).is_short
