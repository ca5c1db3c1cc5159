"""Notices whether a container's volumes hold data, which decides whether it may start without them after a loss."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import NamedTuple

from argosy_core.rules.scheduling.ties import WRITES_CHECK_S
from argosy_core.rules.unitfile.spec import UnitSpec
from argosy_core.rules.volumes.loss import OnLoss, on_loss
from kernel.ports.protocols import VolumeError

from .context import UnitContext

#: Seconds between two checks of volumes that have data. A late answer then only makes the unit wait.
_WRITTEN_CHECK_S = 30.0


class _Subject(NamedTuple):
    """What is checked."""

    volumes: tuple[str, ...] = ()
    container: str = ""
    with_unnamed: bool = False

    @property
    def has_volumes(self) -> bool:
        return bool(self.volumes) or self.with_unnamed


class VolumeData:
    """Checks the movable and unnamed volumes of one unit regularly. ``on_change`` is called when the answer changes."""

    def __init__(self, context: UnitContext, on_change: Callable[[], None]) -> None:
        self._context = context
        self._on_change = on_change
        self._subject = _Subject()
        #: It is false until the first check, and whenever a check fails.
        self._is_absent = False

    def is_absent(self, spec: UnitSpec, has_unnamed_volumes: bool) -> bool:
        """Return whether the unit has such volumes and they are known to hold no data, and keep watching them."""
        workload = self._context.workload
        replicated = dict(workload.notes.mounts)
        movable = spec.movable_volumes if on_loss(spec) is OnLoss.WAIT_IF_WRITTEN else ()
        volumes = tuple(volume for volume in movable if volume not in replicated)
        subject = _Subject(volumes, workload.container if workload.main_pid else "", has_unnamed_volumes)
        if subject != self._subject:
            if (subject.volumes, subject.with_unnamed) != (self._subject.volumes, self._subject.with_unnamed):
                self._is_absent = False
            # The check begins at once, because a container may write as it stops, just before its machine goes off.
            self._subject = subject
            self._context.turns.start_task(self._watch(subject))
        return self._is_absent

    async def _watch(self, subject: _Subject) -> None:
        """Check a subject until another one has taken its place."""
        while subject is self._subject and subject.has_volumes:
            is_absent = not await self._may_have_data(subject)
            if subject is self._subject and is_absent != self._is_absent:
                self._is_absent = is_absent
                self._on_change()
            await self._context.turns.sleep(WRITES_CHECK_S if is_absent else _WRITTEN_CHECK_S)

    async def _may_have_data(self, subject: _Subject) -> bool:
        port = self._context.ports.volumes
        if port is None:
            return True
        try:
            return bool(await self._context.turns.outcome(partial(port.call, partial(port.have_data, *subject))))
        except VolumeError:
            return True
