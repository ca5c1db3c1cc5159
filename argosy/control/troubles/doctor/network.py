"""The checks of the network between hosts, and of their clocks."""

from __future__ import annotations

from collections.abc import Iterable

import msgspec

from actors.operator.verbs.cluster_status import ClusterStatus
from actors.operator.verbs.monitoring import trouble as trouble_verbs
from argosy_core.rules.troubles.infrastructure import links
from argosy_core.rules.troubles.report import Check, Findings, Problem, some

from ...call import Call
from ...conditions import reach_of
from .probes import PROBE_S, Probe, probe_all

#: The most machines that one check probes, and the most members that probe each other.
PROBED_MAX = 100
MEMBERS_MAX = 20


class Network:
    """Probes the members from each other, and the other machines from this host."""

    def __init__(self, call: Call, status: ClusterStatus) -> None:
        self._call = call
        machines = call.fleet.machines()
        members = sorted(status.members, key=lambda member: member.role == "learner")
        self._known = {machine: (record.name, record.address) for machine, record in machines.items()}
        self._known |= {member.id: (member.name, member.address) for member in members}
        expired = {machine for machine in machines if status.leader and not call.fleet.is_alive(machine)}
        self._lost = {machine for machine in expired if not reach_of(call.fleet, machine).heard_by} - {
            call.host.machine
        }
        self._members = [member.id for member in members if member.id not in self._lost][:MEMBERS_MAX]
        #: The members without a record of their machine, and whether each votes.
        self._unregistered = {
            member.id: member.role != "learner"
            for member in members
            if status.leader and call.host.machine in machines and member.id not in machines
        }
        self._probes: dict[str, Probe] = {}
        self._unheard: dict[str, list[str]] = {}  # by machine: the names of those that it does not answer
        self._mute: list[str] = []  # members that have not said whom they reach

    async def probe(self) -> None:
        """Take the measurements."""
        call = self._call
        here = self._call.host.machine
        self._probes = await probe_all(call, self._sample())
        self._unheard = {machine: self._names([here]) for machine in self.silent()}
        answering = tuple(member for member in self._members if self._probes[member].answers)
        others = [member for member in answering if member != here]
        question = trouble_verbs.PROBE_HERE(machines=tuple(self._members))
        for member, answer in zip(others, await call.on_all([(m, question) for m in others], PROBE_S), strict=True):
            try:
                for machine in set(msgspec.convert(answer, list[str])).intersection(self._members):
                    self._unheard.setdefault(machine, []).extend(self._names([member]))
            except msgspec.ValidationError:  # an error in place of the list
                self._mute.append(member)

    def _sample(self) -> list[str]:
        """The members, and the machines whose reports suggest the most wrong clocks, or that send none."""
        board = self._call.fleet.figures

        def suspicion(machine: str) -> float:
            offset = board.clock_offset_s(machine)
            return links.SKEW_S if offset is None else abs(offset)

        others = sorted(self._known.keys() - self._lost - set(self._members), key=lambda m: (-suspicion(m), m))
        return list(dict.fromkeys([self._call.host.machine, *self._members, *others]))[:PROBED_MAX]

    def silent(self) -> set[str]:
        """The machines that have not answered this host."""
        return {machine for machine, probe in self._probes.items() if not probe.answers}

    def report(self, findings: Findings) -> None:
        """Add the checks of the network and of the clocks."""
        unheard = sorted(self._unheard.items())
        findings.made(Check.NETWORK, [self._unreachable(machine, by) for machine, by in unheard])
        readings = {self._names([m])[0]: one.clock for m, one in self._probes.items() if one.clock is not None}
        problems, coarse = links.of_clocks(readings)
        findings.made(Check.CLOCKS, problems)
        untold = [machine for machine, one in self._probes.items() if one.answers and one.clock is None]
        left = self._known.keys() - self._probes.keys() - self._lost
        gaps = (
            (Check.NETWORK, self._names(self._mute), "did not probe the other voters"),
            (Check.NETWORK, self._names(self._lost), "lost"),
            (Check.NETWORK, self._names(left), f"each run probes at most {PROBED_MAX} machines"),
            (Check.CLOCKS, self._names(self._lost | self.silent()), "no answer"),
            (Check.CLOCKS, self._names(untold), "did not report the time"),
            (Check.CLOCKS, coarse, "the round-trip time is too long for an accurate measurement"),
            (
                Check.CLOCKS,
                self._names(left),
                "not measured, because their reports suggest less clock skew than on the measured machines",
            ),
        )
        for which, names, why in gaps:
            if names:
                findings.skip(which, f"{some(names)}: {why}")

    def _unreachable(self, machine: str, sources: list[str]) -> Problem:
        if machine in self._unregistered:
            return links.unregistered(machine, *self._known[machine], self._unregistered[machine])
        return links.unreachable(*self._known[machine], machine in self._members, sources)

    def _names(self, machines: Iterable[str]) -> list[str]:
        return [self._known[machine][0] if machine in self._known else machine for machine in machines]
