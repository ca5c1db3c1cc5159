"""Decides how long units wait for their own machines after an outage of most machines.

Machines do not boot at the same speed. If units failed over as soon as half were back, that half would run everything.
Times are monotonic seconds.

If the leader fails just after most machines have rebooted, a stalled machine can delay the failover by up to three
minutes.
"""

from __future__ import annotations

import math
from collections.abc import Set as AbstractSet

from .placement import brake

#: Seconds after the last return of a machine for which the others are awaited.
RETURN_S = 30.0
#: The most seconds for which they are awaited after the brake has released.
WAIT_S_MAX = 180.0


class Returns:
    """The machines that have come back lately. Every voter notes them, so that a new leader can go on waiting."""

    def __init__(self) -> None:
        #: The time of each machine's return, oldest first.
        self.times: dict[str, float] = {}
        #: Those that had rebooted while their leases stood still, which happens when no leader is there to end them.
        self.unnoticed: set[str] = set()
        self.last = -math.inf
        #: When this voter last saw a machine register a new boot before the lease of its previous one had ended.
        self.rebooted_under_lease_at = -math.inf

    def note(self, machine: str, now: float, is_unnoticed: bool) -> None:
        """Note that a machine is back. A pause of more than ``RETURN_S`` begins a new series."""
        if now - self.last > RETURN_S:
            self.times = {}
            self.unnoticed = set()
        self.times.setdefault(machine, now)
        self.last = now
        if is_unnoticed:
            self.unnoticed.add(machine)


class RollCall:
    """Finds out whether a new leader has inherited a running cluster, or the leases of machines that have lost power.

    Such leases can last long: a rebooted machine's kernel answers while its host waits for the busy voters.
    """

    def __init__(self, returns: Returns, now: float, has_own_lease: bool) -> None:
        """``has_own_lease`` says whether the leader's machine holds a lease of its present boot."""
        #: The machines that have given no sign yet, for as long as most machines may have been down.
        self.missing: set[str] = set()
        self._returns = returns
        self._has_own_lease = has_own_lease
        self._deadline = now + WAIT_S_MAX

    def is_due(self, now: float) -> bool:
        """Return whether the question is open, and something points to an outage. An election alone does not."""
        has_cause = not self._has_own_lease or now < self._returns.rebooted_under_lease_at + WAIT_S_MAX
        return has_cause and now < self._deadline

    def count(self, lost: AbstractSet[str], unheard: AbstractSet[str], alive: int) -> None:
        """Take the ``lost`` machines, and the live ones that have not renewed in this term.

        The roll call ends for good once no live machine is unheard, or half of all have stayed up.
        """
        returned = set(self._returns.times)
        missing = {*lost, *unheard} - returned
        if unheard - returned and brake(len(missing) + len(returned), alive + len(lost)):
            self.missing = missing
        else:
            self.missing = set()
            self._deadline = -math.inf


class ColdStart:
    """The lost machines that are awaited, as the leader of one term sees them."""

    def __init__(self, returns: Returns) -> None:
        self.awaited: set[str] = set()
        #: Whether machines have returned lately from such an outage, even if none is awaited any more.
        self.is_ongoing = False
        self._returns = returns
        self._began = -math.inf
        self._deadline = -math.inf
        self._is_braking = False

    def hold(self, lost: AbstractSet[str], now: float) -> None:
        """Note that the loss of these machines keeps the brake engaged."""
        if not self._is_braking and not self.awaited:
            self._began = now
        self._is_braking = True
        self.is_ongoing = now < self._returns.last + RETURN_S
        self.awaited |= lost

    def proceed(self, lost: AbstractSet[str], inherited: AbstractSet[str], alive: int, now: float) -> None:
        """Update the awaited machines while the brake is released.

        ``lost`` are the machines that were lost lately, and ``inherited`` those that were lost before this term.
        """
        returns = self._returns
        if self._is_braking:
            self._is_braking = False
            self._deadline = now + WAIT_S_MAX
        # This leader's brake has not seen the outage if most machines were back first, or if it was elected since.
        signs = [(lost, len(returns.unnoticed))]
        if inherited:
            signs.append((inherited, len(returns.times)))
        for absent, returned in signs:
            if 2 * returned > alive and brake(returned + len(absent), alive + len(absent)):
                self.awaited.update(machine for machine in absent if machine not in returns.times)
                self._began = next(iter(returns.times.values()))
                self._deadline = max(self._deadline, self._began + WAIT_S_MAX)
        self.is_ongoing = returns.last >= self._began and now < min(returns.last + RETURN_S, self._deadline)
        if not self.is_ongoing:
            self.awaited = set()
