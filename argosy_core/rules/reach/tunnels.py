"""Finds the tunnels that carry nothing, from the bytes that WireGuard has received through each."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Mapping, Sequence
from itertools import combinations

from .debounce import Debouncer, Pair

#: The most machines that test their tunnels to each other. A larger cluster is divided into groups.
GROUP_MAX = 32
#: The most groups that are polled out of turn, because they have a broken tunnel.
_TROUBLED_GROUPS_MAX = 3
#: The polls in which a tunnel must stay silent. They outlast the 15 s after which WireGuard repeats its handshake.
_SILENT_POLLS = 4
_POLLS_PER_TURN = _SILENT_POLLS + 2


class Tunnels:
    """The leader's knowledge of the tunnels. Each pair is in the order of its ids."""

    def __init__(self, broken: Iterable[Pair] = ()) -> None:
        self._broken = Debouncer(broken, to_confirm=_SILENT_POLLS, to_clear=1)
        self._received: Mapping[Pair, int] = {}
        self._polls = 0

    def next_groups(self, machines: Sequence[str], takes_part: Callable[[str], bool]) -> list[list[str]]:
        """Return the groups to poll now, given the sorted machines of the network, including those that are down."""
        count = max(math.ceil(len(machines) / GROUP_MAX), 1)
        group_of = {machine: position * count // len(machines) for position, machine in enumerate(machines)}

        def is_tested(one: str, other: str) -> bool:
            return one in group_of and group_of[one] == group_of.get(other) and takes_part(one) and takes_part(other)

        self._broken.retain(is_tested)
        troubled = sorted({group_of[machine] for machine, _ in self._broken.confirmed})
        due = {self._polls // _POLLS_PER_TURN % count, *troubled[:_TROUBLED_GROUPS_MAX]}
        self._polls += 1
        return [
            [machine for machine in machines if group_of[machine] == group and takes_part(machine)]
            for group in sorted(due)
        ]

    def observe(self, groups: Iterable[Sequence[str]], received: Mapping[Pair, int]) -> None:
        """Note the bytes by receiver and sender. A tunnel is silent if either end has received nothing new."""
        known = received.keys() & self._received.keys()
        for group in groups:
            for one, other in combinations(group, 2):
                ends = known & {(one, other), (other, one)}
                if ends:
                    is_silent = any(received[end] in (0, self._received[end]) for end in ends)
                    self._broken.observe((one, other), is_silent)
        self._received = received

    def broken(self) -> dict[str, list[str]]:
        """Return the peers to which each machine's tunnel is broken."""
        return self._broken.peers()


def worse_ends(broken: Mapping[str, Sequence[str]]) -> set[str]:
    """Return the end of each broken tunnel that has more of them, or both ends in a tie."""
    return {machine for machine, peers in broken.items() if any(len(broken[peer]) <= len(peers) for peer in peers)}
