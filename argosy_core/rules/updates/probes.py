"""The probes by which an update is judged, and the verdict that follows from their results.  Pure.

A drained machine looks healthy whatever its update has broken. So the probes that passed before the update must pass
after it. Other machines are asked only when the time is up, because the storage may pause for all of them just after a
reboot. One that passes outweighs one that fails, or a single broken machine would excuse a bad update everywhere.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from enum import StrEnum

#: Seconds after which a probe without an answer has failed.
PROBE_S = 60.0
#: The number of machines without the update that repeat a failed probe.
WITNESSES_MAX = 3
#: Seconds in which the leader places the ingress again. If it does not, the machine is no longer meant to have one.
_PLACEMENT_S = 30.0
#: The failure of each probe, or an empty string if it has passed. A probe that does not apply is missing.
Results = Mapping[str, str]


class MachineProbe(StrEnum):
    """Something that a machine can try without a registry or any data of users. The values are stored."""

    CONTAINER = "container"
    NETWORK = "network"
    INGRESS = "ingress"
    STORAGE = "storage"
    BLOCK_VOLUME = "block-volume"
    SHARED_VOLUME = "shared-volume"
    PROGRAMS = "programs"


#: A daemon that crashes soon after each start would pass a single probe.
_OF_DAEMONS = (MachineProbe.INGRESS, MachineProbe.STORAGE)


def longest_s(limit_s: float, steady_s: float) -> float:
    """Return an upper bound for the duration of an :class:`Examination`, with its pauses and its witnesses."""
    return 2 * (limit_s + steady_s) + 5 * PROBE_S


def excused(failed: Iterable[str], witnesses: Collection[Results]) -> list[str]:
    """Return the probes that also fail without the update. One witness on which a probe passes refutes the others."""
    found = []
    for probe in failed:
        failures = [results[probe] for results in witnesses if probe in results]
        if failures and all(failures):
            found.append(probe)
    return found


class Examination:
    """Follows the probes that passed before an update, until all have passed again or the time is up.

    Only the time spent on probing counts, so the loss of the quorum condemns no update.
    """

    def __init__(self, probes: Collection[str], limit_s: float, steady_s: float) -> None:
        #: The probes to run next. A later version may have stored some that this one lacks.
        self.due = [probe.value for probe in MachineProbe if probe in probes and probe is not MachineProbe.INGRESS]
        #: The failures in the last attempt.
        self.failures: dict[str, str] = {}
        #: The probes that have passed for good.
        self.passed: set[str] = set()
        #: Why the update has failed; empty unless it has.
        self.verdict = ""
        #: The seconds that all attempts have lasted.
        self.spent_s = 0.0
        self._withholds_ingress = MachineProbe.INGRESS in probes
        self._limit_s = limit_s
        self._steady_s = steady_s
        self._placed_by_s = 0.0
        self._passing_since: dict[str, float] = {}

    @property
    def pending(self) -> list[str]:
        """The probes that have yet to pass."""
        return [*self.due, MachineProbe.INGRESS] if self._withholds_ingress else self.due

    @property
    def is_ready_for_ingress(self) -> bool:
        """Whether the ingress should start now. It may get visitors, so everything else must work first."""
        return self._withholds_ingress and all(probe in self._passing_since for probe in self.due)

    @property
    def is_overdue(self) -> bool:
        """Whether probes still fail although their time is up."""
        return bool(self.failures) and self.spent_s > self._limit_s

    def add_ingress(self) -> None:
        """Probe the ingress from now on, and leave it time to start."""
        self._withholds_ingress = False
        self.due.append(MachineProbe.INGRESS)
        self._placed_by_s = self.spent_s + _PLACEMENT_S
        self._limit_s = max(self._limit_s, self._placed_by_s)

    def note(self, results: Results, seconds: float) -> None:
        """Take the results of one attempt, which has lasted so many seconds."""
        self.spent_s += seconds
        self.failures = {probe: results[probe] for probe in self.due if results.get(probe)}
        self._passing_since = {
            probe: self._passing_since.get(probe, self.spent_s) for probe in self.due if results.get(probe) == ""
        }
        self.due = [probe for probe in self.due if not self._is_settled(probe)]
        self.passed.update(self._passing_since.keys() - self.due)

    def excuse(self, excuses: Collection[str]) -> None:
        """Drop probes that fail without the update too."""
        self.due = [probe for probe in self.due if probe not in excuses]
        self.failures = {probe: why for probe, why in self.failures.items() if probe not in excuses}

    def conclude(self, excuses: Collection[str] = ()) -> None:
        """Fail the update if a probe has failed that is not among ``excuses``."""
        self.excuse(excuses)
        self.verdict = "; ".join(f"the {probe} probe fails: {why}" for probe, why in self.failures.items())

    def _is_settled(self, probe: str) -> bool:
        if probe in self.failures:
            return False
        if probe not in self._passing_since:
            return probe != MachineProbe.INGRESS or self.spent_s >= self._placed_by_s
        return probe not in _OF_DAEMONS or self.spent_s - self._passing_since[probe] >= self._steady_s
