"""Faults of a cluster of three members.  Each lasts while its ``with`` block runs, and ends if that fails, too."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from typing import Protocol

from .members import Members


class Workload(Protocol):
    def await_writes(self, count: int = ...) -> None:
        """Wait until some more writes have been acknowledged."""


@contextmanager
def killed(members: Members, victim: int) -> Iterator[None]:
    members.kill(victim)
    try:
        yield
    finally:
        members.start(victim)


@contextmanager
def all_killed(members: Members, last: int) -> Iterator[None]:
    """Two members restart at once, and must have all acknowledged writes without the third."""
    members.kill(*members.numbers)
    members.start(*_others(members, last))
    try:
        yield
    finally:
        members.start(last)


@contextmanager
def paused(members: Members, victim: int) -> Iterator[None]:
    members.programs[victim].pause()
    try:
        yield
    finally:
        members.programs[victim].resume()


@contextmanager
def deaf(members: Members, victim: int) -> Iterator[None]:
    """It receives nothing from its peers.  Clients still reach it."""
    members.machines.partition(victim, _others(members, victim))
    try:
        yield
    finally:
        members.machines.heal()


@contextmanager
def isolated(members: Members, victim: int) -> Iterator[None]:
    """Nor do its peers receive anything from it."""
    for other in _others(members, victim):
        members.machines.partition(other, [victim])
    with deaf(members, victim):
        yield


@contextmanager
def one_link_cut(members: Members, victim: int) -> Iterator[None]:
    other = _others(members, victim)[0]
    members.machines.partition(victim, [other])
    members.machines.partition(other, [victim])
    try:
        yield
    finally:
        members.machines.heal()


def _others(members: Members, number: int) -> list[int]:
    return [other for other in members.numbers if other != number]


#: Name -> the fault, and whether its victim is the leader.
FAULTS: dict[str, tuple[Callable[[Members, int], AbstractContextManager[None]], bool]] = {
    "leader killed": (killed, True),
    "follower killed": (killed, False),
    "all killed": (all_killed, True),
    "leader paused": (paused, True),
    "leader isolated": (isolated, True),
    "follower isolated": (isolated, False),
    "leader deaf": (deaf, True),
    "link cut": (one_link_cut, True),
}


def inject(name: str, members: Members, workload: Workload) -> None:
    """Writes must go on during a fault and after it, and all members must recover."""
    fault, hits_leader = FAULTS[name]
    leader = members.leader()
    with fault(members, leader if hits_leader else _others(members, leader)[0]):
        workload.await_writes()
    members.leader()
    workload.await_writes(20)
