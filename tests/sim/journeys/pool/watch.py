"""Judges what a step does to the services that ran when it began."""

from __future__ import annotations

from collections import Counter

from actors.leader.scheduling.inventory import moves_of
from argosy_core.rules.records import MOVES, PLACES, key_of
from argosy_core.rules.records.units import Move, Sequel

from ..containers import Container
from ..rules import Rule, require
from .judge import Judge
from .model import PoolModel
from .projects import JOB, STARTS_FIRST
from .site import PoolSite

#: Virtual seconds for which planned work may keep a service down: a failover, and the first checks of two services.
_DOWN_S = 100
#: The same for one that must stop before its replacement starts, which may fail three checks and be taken back.
_DOWN_ALONE_S = 200


def _is_replaced(site: PoolSite, container: Container) -> bool:
    """Return whether it is an old copy on a machine that was cut off, and has yet to learn of its replacement."""
    leader = site.fleet.leader()
    copies = [found for found in site.containers.running() if found.unit == container.unit]
    if leader is None or len(copies) < 2:
        return False
    return key_of(PLACES, container.machine, container.unit) not in leader.host.raft.view.store.live


def _last_move(site: PoolSite, container: Container) -> Move | None:
    leader = site.fleet.leader()
    moves = moves_of(leader.host.raft.view.store.live.get(key_of(MOVES, container.unit))) if leader else []
    return moves[-1] if moves else None


def _is_on_trial(site: PoolSite, container: Container) -> bool:
    """Return whether an earlier step has just moved it, so that it returns to its former machine if it fails now."""
    move = _last_move(site, container)
    return move is not None and move.sequel is Sequel.TRIAL


def _has_followed_its_data(site: PoolSite, container: Container) -> bool:
    """Return whether the cluster has moved it by itself, because an earlier step has left its data in another site."""
    move = _last_move(site, container)
    return move is not None and (move.source, move.why) == (container.machine, "it follows its data")


class Watch:
    """Lasts for one step. ``work`` names planned work, and is empty for any other step."""

    def __init__(self, site: PoolSite, model: PoolModel, judge: Judge, work: str, concerned: set[str]) -> None:
        self._site = site
        self._judge = judge
        self.work = work
        #: the machines and applications whose containers may restart
        self.concerned = concerned | site.impaired
        #: whether a machine has lost power, so that a failover may leave data behind
        self.has_loss = False
        lasting = (found for found in site.containers.running() if found.service not in (JOB, "migrate"))
        self._containers = [
            found for found in lasting if not _is_replaced(site, found) and not _is_on_trial(site, found)
        ]
        services = ((name, service) for name in model.pool.applications for service in judge.services(name))
        self._working = [service for service in services if not judge.failure(*service)]
        self._down_s: Counter[tuple[str, str]] = Counter()
        site.containers.parted.clear()

    def look(self) -> None:
        """Check the rules. This is called once a second."""
        self._check_bystanders()
        if self.work:
            parted = self._site.containers.parted
            require(self.has_loss or not parted, Rule.CUSTODY, f"after the {self.work}, {'; '.join(parted)}")
            self._check_availability()

    def _check_bystanders(self) -> None:
        if self._site.memory.is_exceeded:
            return  # The kernel chooses its own victims.
        running = self._site.containers.running()
        for found in list(self._containers):
            if found not in running and _has_followed_its_data(self._site, found):
                self._containers.remove(found)
                continue
            is_concerned = found.machine in self.concerned or found.application in self.concerned
            require(is_concerned or found in running, Rule.BYSTANDERS, f"{found.unit} was stopped on {found.machine}")

    def _check_availability(self) -> None:
        for application, service in self._working:
            failure = self._judge.failure(application, service)
            if not failure:
                del self._down_s[application, service]
            elif self._could_work(application, service):
                self._down_s[application, service] += 1
                limit_s = _DOWN_S if service in STARTS_FIRST else _DOWN_ALONE_S
                is_brief = self._down_s[application, service] <= limit_s
                require(is_brief, Rule.AVAILABILITY, f"for {limit_s} s of the {self.work}, {failure}")

    def _could_work(self, application: str, service: str) -> bool:
        site = self._site
        places = (site.machines[name] for name in self._judge.places(application, service))
        return any(
            machine.place.has_engine
            and not machine.place.runtime_failure
            and machine.name not in site.containers.sick_machines
            for machine in places
        )
