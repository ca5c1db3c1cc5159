"""The hook that provides the configuration files of HAProxy and keepalived, for the units of the ingress."""

from __future__ import annotations

from functools import partial

from argosy_core.rules.ingress.floating import FLOATING_UNIT
from argosy_core.rules.ingress.haproxy.unit import DIRECTORY_VARIABLE
from argosy_core.rules.ingress.records import UNIT
from argosy_core.rules.recovery import Notes
from argosy_core.rules.unitfile.spec import UnitSpec

from ...ingress.messages import FLOATING_ADDRESS, INGRESS, PrepareProxy, ReleaseProxy
from .hook import Hook, Waiter

#: The seconds to wait for the files. Checking thousands of certificates takes a while.
PREPARE_S = 60.0
#: The actor that writes the files for each of the ingress's units.
_ACTORS = {UNIT: INGRESS, FLOATING_UNIT: FLOATING_ADDRESS}
#: The program that each of those units runs, for error messages.
_PROGRAMS = {UNIT: "HAProxy", FLOATING_UNIT: "keepalived"}


class IngressHook(Hook):
    """Delays the start until the responsible actor has written the files, and tells the unit where they are.

    When the unit stops and does not restart, the hook has the actor delete them.
    """

    _directory = ""

    def applies_to(self, spec: UnitSpec) -> bool:
        return self.context.unit in _ACTORS

    async def prepare(self, spec: UnitSpec, waiter: Waiter) -> None:
        ingress = self.context.system.find(_ACTORS[self.context.unit])
        if ingress is None:
            raise ValueError("this machine cannot run an ingress")
        ask = partial(self.context.turns.ask, ingress, PrepareProxy(), PREPARE_S)
        self._directory = await waiter.retry(ask, f"{_PROGRAMS[self.context.unit]} cannot start")

    def overrides(self, spec: UnitSpec, notes: Notes) -> dict[str, str]:
        return {DIRECTORY_VARIABLE: self._directory}

    def clean_up(self, spec: UnitSpec, is_restarting: bool) -> None:
        ingress = self.context.system.find(_ACTORS[self.context.unit])
        if ingress is not None and not is_restarting:
            ingress.offer(ReleaseProxy())
