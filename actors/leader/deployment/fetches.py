"""Has machines pull the images of new unit files in advance, for rollouts and releases."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from kernel.actor import Ref
from kernel.defects import report_if_defect
from kernel.errors import StillPulling, code_of
from transport.router import RemoteRef, Router

from ...operator.verbs import deploy as deploy_verbs
from ..leader_actor import LeaderActor

#: Seconds after which a machine that pulls an image is asked again; the pull continues meanwhile.
FETCH_S = 10.0
#: Seconds after which the machine reports progress, so that its report arrives within that time.
REPORT_S = FETCH_S - 3.0
#: The maximum number of images that machines are asked to pull at once.
FETCHES_MAX = 100


def control_of(actor: LeaderActor, here: str, router: Router, machine: str) -> Ref | RemoteRef | None:
    """Return the actor that executes commands on a machine."""
    return actor.system.find("control") if machine == here else router.ref(machine, "control")


@dataclass(frozen=True, slots=True)
class Fetch:
    """The image that a unit's new version needs on a machine."""

    machine: str
    unit: str
    version: str


class Fetches:
    """The requests of one rollout or release, and their answers."""

    def __init__(self, actor: LeaderActor, here: str, router: Router, on_answer: Callable[[], None]) -> None:
        self._actor = actor
        self._here = here
        self._router = router
        self._on_answer = on_answer
        self._asked: set[Fetch] = set()
        self._answers: dict[Fetch, str] = {}
        self._advanced_at = actor.now()

    @property
    def idle_s(self) -> float:
        """The seconds since a machine last reported progress, or since this leader began to ask."""
        return self._actor.now() - self._advanced_at

    def outcome(self, what: Fetch, content: str) -> str | None:
        """Why the machine cannot have the image; empty if it has it; None while it is asked."""
        if what not in self._answers and what not in self._asked and len(self._asked) < FETCHES_MAX:
            self._asked.add(what)
            self._actor.start_task(self._ask(what, content))
        return self._answers.get(what)

    async def _ask(self, what: Fetch, content: str) -> None:
        actor = self._actor
        why = None
        control = control_of(actor, self._here, self._router, what.machine)
        request = deploy_verbs.FETCH_HERE(unit=what.unit, content=content, within=REPORT_S)
        try:
            why = str(await actor.ask(control, request, FETCH_S))
        except Exception as error:  # the next poll asks again
            report_if_defect(error)
            if code_of(error) == StillPulling.code:
                self._advanced_at = actor.now()
        self._asked.discard(what)
        if why is not None:
            self._answers[what] = why
            self._on_answer()
