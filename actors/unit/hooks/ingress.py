"""The files of HAProxy, for the unit that ``argosy ingress enable`` creates."""

from __future__ import annotations

from functools import partial

from fleet.ingress.records import UNIT
from fleet.ingress.unit import DIRECTORY_VARIABLE
from fleet.recovery import Notes
from fleet.unitfile.spec import UnitSpec

from ...ingress.messages import INGRESS, PrepareProxy, ReleaseProxy
from .hook import Hook, Waiter

#: Seconds to wait for the files; checking thousands of certificates takes a while.
PREPARE_S = 60.0


class IngressHook(Hook):
    """Holds the start until the ingress actor has written the files, and has them deleted after the last run."""

    _directory = ""

    def applies_to(self, spec: UnitSpec) -> bool:
        return self.context.unit == UNIT

    async def prepare(self, spec: UnitSpec, waiter: Waiter) -> None:
        ingress = self.context.system.find(INGRESS)
        if ingress is None:
            raise ValueError("this machine cannot run an ingress")
        ask = partial(self.context.turns.ask, ingress, PrepareProxy(), PREPARE_S)
        self._directory = await waiter.retry(ask, "HAProxy cannot start")

    def overrides(self, spec: UnitSpec, notes: Notes) -> dict[str, str]:
        return {DIRECTORY_VARIABLE: self._directory}

    def clean_up(self, spec: UnitSpec, is_restarting: bool) -> None:
        ingress = self.context.system.find(INGRESS)
        if ingress is not None and not is_restarting:
            ingress.offer(ReleaseProxy())
