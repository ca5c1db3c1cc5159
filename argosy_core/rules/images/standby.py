"""Decides which machines fetch an image before a unit moves to them. Pure.

See docs/decisions/images.md#the-image-moves-before-the-unit.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass, field
from enum import Enum, auto
from typing import NamedTuple

from msgspec.structs import replace

from kernel.util.backoff import Backoff

from ..records import BY_UPDATER, Drain
from ..records.machines import DrainImages
from . import names
from .holders import HOLDERS_MAX, ImageHolders

#: Seconds until failed pulls of an image are repeated; the delay doubles up to the limit.
RETRY_S = 30.0
RETRY_S_MAX = 600.0
#: The most machines on which a pull fails between two such delays.
FAILURES_MAX = 5
#: Seconds after which a machine is asked again whether it has an image.
CHECK_S = 60.0
#: Spares for the loss of a site are kept in clusters of up to so many machines, for sites with up to so many units.
SITE_MACHINES_MAX = 200
SITE_UNITS_MAX = 500
_REASON_CHARS_MAX = 400
#: Each spare that a machine has deleted doubles the room that it needs for the next, up to this factor.
_MARGIN_MAX = 4
_DELETED = "it has deleted its spare image, as it does when its disk is short of space"


class Purpose(Enum):
    """Why a unit's next machine needs its image."""

    #: The unit does not run, or has many replicas, so the image's holders are only recorded.
    NONE = auto()
    #: The unit's machine may be lost, alone or with its site.
    SPARE = auto()
    #: The unit's machine is drained.
    DRAIN = auto()
    #: The unit's machine cannot pull the image.
    RESCUE = auto()
    #: The next machine is the standby of the only voter, which may have to run every unit.
    TAKEOVER = auto()


class Need(NamedTuple):
    """A unit on the machine ``source``, and the ``target`` that would take it over, which is empty if none would."""

    purpose: Purpose
    unit: str
    content: str
    image: str
    source: str
    target: str
    #: The scheduler has chosen the target although it knows that the pull has failed there.
    is_last_resort: bool = False
    #: Why the source cannot pull the image.
    failure: str = ""
    #: The units that would take this one along if they left.
    follows: tuple[str, ...] = ()

    @property
    def follows_tag(self) -> bool:
        """Whether the target must get what the tag stands for on the source, wherever it points in the registry."""
        return self.purpose is Purpose.TAKEOVER and not names.split(self.image)[2]

    @property
    def is_urgent(self) -> bool:
        """Whether the unit moves as soon as the image has arrived."""
        return self.purpose in (Purpose.DRAIN, Purpose.RESCUE)


@dataclass(slots=True)
class Standby:
    """The record of one image as it should be stored, and what only the current leader knows about its pulls."""

    record: ImageHolders
    #: When a unit last needed the image.
    needed_at: float
    _checked_at: dict[str, float] = field(default_factory=dict)
    #: The machines that are not asked again before ``_retry_at``.
    _failed: set[str] = field(default_factory=set)
    #: The agents that get the login only with the unit, so that nothing can wait for their pull.
    _excused: set[str] = field(default_factory=set)
    #: The machines whose spare is no longer the image that its tag stands for on the source.
    _outdated: set[str] = field(default_factory=set)
    _retry_at: float = math.inf
    _delays: int = 0
    #: By machine that has deleted a spare, the factor for the room that it needs.
    _margins: dict[str, int] = field(default_factory=dict)

    @property
    def _delay_s(self) -> float:
        return Backoff(RETRY_S, RETRY_S_MAX).after(self._delays)

    # -- what machines say --------------------------------------------------------------------------

    def due_checks(self, need: Need, others: Iterable[str], now: float) -> list[str]:
        """Return the machines to ask now whether they have the image; ``others`` are worth asking without a reason."""
        machines = [need.source, need.target, *self.record.machines, *others]
        if self.record.is_widespread and need.is_urgent:
            machines = [need.source, need.target]
        elif self.record.is_widespread:
            machines = [need.target] if need.purpose in (Purpose.SPARE, Purpose.TAKEOVER) else []
        return [
            machine for machine in machines if machine and now >= self._checked_at.get(machine, -math.inf) + CHECK_S
        ]

    def note_asked(self, machine: str, now: float) -> None:
        """Count a machine as asked, whether it answers or not."""
        self._checked_at[machine] = now

    def note_present(self, machine: str, is_spare: bool = False) -> None:
        """Record that a machine has the image."""
        record = self.record
        if machine not in record.machines:
            self.record = replace(
                record,
                machines=(*record.machines, machine),
                spares=(*record.spares, machine) if is_spare else record.spares,
                refused=_without(record.refused, machine),
                passed_over=_without(record.passed_over, machine),
            )

    def note_digest(self, machine: str, is_current: bool) -> None:
        """Record whether a machine's copy is the image that its tag stands for on the source."""
        (self._outdated.discard if is_current else self._outdated.add)(machine)

    def note_absent(self, machine: str) -> None:
        """Record that a machine lacks the image."""
        self._keep_holders([holder for holder in self.record.machines if holder != machine])

    def note_deleted(self, machine: str, now: float) -> None:
        """Record that a holder has lost the image. A spare may have been larger than expected, and would go again."""
        if machine in self.record.spares:
            self._margins[machine] = min(2 * self.margin(machine), _MARGIN_MAX)
            self.note_passed_over(machine, _DELETED, now)
        self.note_absent(machine)

    def margin(self, machine: str) -> int:
        """Return the factor by which a machine's room must exceed the estimate for a spare."""
        return self._margins.get(machine, 1)

    def note_refused(self, machine: str, why: str, now: float) -> None:
        """Record that a pull has failed."""
        self.record = replace(self.record, refused=_with(self.record.refused, machine, why))
        self._note_failure(machine, now)

    def note_passed_over(self, machine: str, why: str, now: float) -> None:
        """Record that a machine cannot be a spare."""
        self.record = replace(self.record, passed_over=_with(self.record.passed_over, machine, why))
        self._note_failure(machine, now)

    def excuse(self, machine: str) -> None:
        """Let units move to a machine without the image, until the next :meth:`start_over`."""
        self._excused.add(machine)

    def _note_failure(self, machine: str, now: float) -> None:
        self._failed.add(machine)
        self._retry_at = now + self._delay_s

    def _keep_holders(self, machines: Collection[str]) -> None:
        spares = tuple(spare for spare in self.record.spares if spare in machines)
        self.record = replace(self.record, machines=tuple(machines), spares=spares)

    # -- decisions ----------------------------------------------------------------------------------

    def start_over(self) -> None:
        """Trust no earlier answer and wait for no delay, because a unit is about to move."""
        self._checked_at.clear()
        self._failed.clear()
        self._excused.clear()
        self._delays = 0

    def update(self, needs: Collection[Need], is_known: Callable[[str], bool], now: float) -> None:
        """Bring the record in line with a round's needs of this image, which include all that are urgent."""
        self.needed_at = now
        holders = list(filter(is_known, self.record.machines))
        self._keep_holders(holders if any(need.is_urgent for need in needs) else holders[-HOLDERS_MAX:])
        self._end_delay(needs, now)
        record = self.record
        refused = record.refused
        for need in needs:
            if need.failure and need.source not in record.machines and need.source not in refused:
                refused = _with(refused, need.source, need.failure)
        sources = {need.source for need in needs}
        self.record = replace(
            record, spares=tuple(spare for spare in record.spares if spare not in sources), refused=refused
        )

    def _end_delay(self, needs: Collection[Need], now: float) -> None:
        """Allow further attempts. Failures are forgotten only if nothing is lacking, so that reports stay steady."""
        if self._retry_at == math.inf and (self.record.refused or self.record.passed_over):
            self._retry_at = now + self._delay_s
        if now < self._retry_at:
            return
        self._retry_at = math.inf
        if self._delay_s < RETRY_S_MAX:
            self._delays += 1
        self._failed.clear()
        if not any(map(self.is_lacking, needs)):
            stuck = {need.source for need in needs if need.failure}
            refused = {machine: why for machine, why in self.record.refused.items() if machine in stuck}
            self.record = replace(self.record, refused=refused, passed_over={})

    def is_lacking(self, need: Need) -> bool:
        """Return whether a unit's next machine has yet to get the image."""
        if need.purpose is Purpose.TAKEOVER and need.target in self._outdated and need.target in self.record.spares:
            return True
        if need.purpose is Purpose.NONE or not need.target or need.target in self.record.machines:
            return False
        if need.purpose is Purpose.RESCUE and need.source in self.record.machines:
            return False  # It starts there, unless it has Pull=always, in which case no copy helps.
        return not need.is_urgent or need.target not in self._excused

    def next_machine(self, need: Need, may_take_units: Callable[[str], bool]) -> str:
        """Return the machine that should fetch the image now, or an empty string."""
        if not self.is_lacking(need) or len(self._failed) >= FAILURES_MAX:
            return ""
        machines = [need.target]
        if need.is_last_resort:
            machines += sorted(self.record.refused.keys() - {need.source})
        if need.is_last_resort and not need.is_urgent:
            machines += sorted(self.record.passed_over)
        return next((machine for machine in machines if machine not in self._failed and may_take_units(machine)), "")

    def failure(self, need: Need, may_take_units: Callable[[str], bool]) -> tuple[str, str] | None:
        """Return a machine and its reason, once every attempt to bring the image to a next machine has failed."""
        is_exhausted = need.is_last_resort or len(self._failed) >= FAILURES_MAX
        if not is_exhausted or self.next_machine(need, may_take_units):
            return None
        return min(self.record.refused.items(), default=None)


def with_images(drain: Drain, waiting: dict[str, str], failed: Collection[str], now: float) -> Drain:
    """Return a drain with the units that wait for images. That time does not count towards an automatic deadline."""
    began = drain.images.since if drain.images is not None and drain.images.waiting else round(now, 3)
    if waiting:
        return replace(drain, images=DrainImages(waiting, tuple(sorted(failed)), began))
    paused_s = round(now, 3) - began if drain.by == BY_UPDATER else 0.0
    return replace(drain, images=DrainImages(), deadline=round(drain.deadline + paused_s, 3))


def _with(reasons: Mapping[str, str], machine: str, why: str) -> dict[str, str]:
    """Add a machine's reason. Others give way to it, so that the record stays small."""
    others = list(_without(reasons, machine).items())[1 - HOLDERS_MAX :]
    return dict([*others, (machine, names.shortened(why)[:_REASON_CHARS_MAX])])


def _without(reasons: Mapping[str, str], machine: str) -> dict[str, str]:
    return {other: why for other, why in reasons.items() if other != machine}
