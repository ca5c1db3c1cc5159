"""What the scheduler's passes have worked out: notes that last for one pass, and checks that take several."""

from __future__ import annotations

from argosy_core.rules.records import Move, UnitRecord, VolumeCopy
from argosy_core.rules.scheduling.availability import Availability
from argosy_core.rules.scheduling.ordering.start_order import Instance
from argosy_core.store.commands import Operation

from ....stored_units import template_of

#: Instances that one pass checks for MaxUnavailable=, and the seconds for which unused results are kept up to date.
CHECKS_MAX = 500
CHECKS_KEPT_S = 600.0


class PassNotes:
    """What one pass has decided or found out. Each pass begins with empty notes."""

    def __init__(self) -> None:
        #: By unit that this pass has moved, its moves and the one step that stores them.
        self.moves: dict[str, tuple[list[Move], Operation]] = {}
        #: By machine and volume, the records that this pass has changed in the view before they are stored. The next
        #: pass begins by reading them from the store again.
        self.assumed_data: dict[tuple[str, str], VolumeCopy] = {}
        #: The held units that must be examined again after a delay, such as those that wait for another's storage.
        self.successors: set[str] = set()
        #: By service, the instance that its clients wait for. A pass computes it once, unless the service is global.
        self.awaited: dict[str, Instance | None] = {}
        #: By service, whether one of its clients is stopping. A pass computes it once.
        self.has_stopping_client: dict[str, bool] = {}


class AvailabilityChecks:
    """Which instances of a template are down, for ``MaxUnavailable=``. ``View.unavailable`` makes the checks."""

    def __init__(self, units: dict[str, UnitRecord]) -> None:
        self._units = units
        #: The results for the templates that a pass has recently asked about. They stay right only if :meth:`note` is
        #: called for each change that can make an instance well or unwell.
        self.by_template: dict[str, Availability] = {}
        #: The number of instances that this pass may still check, of all templates together.
        self.left = CHECKS_MAX
        #: Whether a decision of this pass waits for checks that are left to the next one.
        self.is_checking = False

    def begin(self) -> None:
        """Give a new pass its allowance of checks."""
        self.left = CHECKS_MAX
        self.is_checking = False

    def drop_unused(self, now: float) -> None:
        """Forget the templates that no pass has asked about for ``CHECKS_KEPT_S``."""
        self.by_template = {of: one for of, one in self.by_template.items() if now - one.used_at < CHECKS_KEPT_S}

    def note(self, unit: str) -> None:
        """Have a unit checked again, because it may have become well or unwell."""
        known = self.by_template.get(template_of(unit)) if self.by_template else None
        if known is not None:
            known.note(unit, unit in self._units)
