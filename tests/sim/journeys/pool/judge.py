"""What works, and what could work, judged by the simulated machines and never by the scheduler's records."""

from __future__ import annotations

from collections.abc import Collection, Iterable

from argosy_core.rules.ingress.records import UNIT as INGRESS

from .. import visitors
from ..containers import Container
from .model import OFFICE, QUEUE, PoolModel
from .projects import URLS, reservation, services_of
from .site import PoolSite

#: A machine certainly has room while less than this share of its memory is taken. Above it, opinions may differ.
_ROOMY = 0.75


class Judge:
    """None of its methods lets time pass."""

    def __init__(self, site: PoolSite, model: PoolModel) -> None:
        self._site = site
        self._model = model

    def outage(self, application: str) -> str:
        """Use an application as its clients do, and return what does not work, or an empty string."""
        failures = [self.failure(application, service) for service in self.services(application)]
        return next(filter(None, failures), "")

    def services(self, application: str) -> list[str]:
        """Return the services that should work, which a dependency does not while its fault lasts."""
        services = services_of(self._model.pool, application)
        return [service for service in services if service != "finder" or "dependency" not in self._model.faults]

    def failure(self, application: str, service: str) -> str:
        """Use one service, and return why it does not work, or an empty string."""
        site = self._site
        working = self._working(application, service)
        if not working:
            return f"{service} of {application} does not work"
        if service != "web":
            return ""
        entrances = site.fleet.books.running.get(INGRESS, {}).keys() - site.isolated
        # The page that a person has asked for lasts as long as the release, which waits for the dependency.
        is_page_due = application == self._model.behind_page == OFFICE and "dependency" in self._model.faults
        for machine in sorted(entrances - site.impaired):
            response = visitors.visit(site.proxies[machine].wanted, working, URLS[application], visitors.Visitor())
            if response.application != application and not (response.is_maintenance_page and is_page_due):
                return f"{URLS[application]} answers {response.status} on {machine}"
        return "" if entrances else "no machine runs the ingress"

    def outages(self, applications: Iterable[str]) -> str:
        return "; ".join(filter(None, map(self.outage, applications)))

    def could_run(self, application: str) -> bool:
        """Return whether each service of an application works, or has a machine on which it would."""
        return all(
            self._working(application, service) or self.places(application, service)
            for service in self.services(application)
        )

    def can_spare(self, machine: str, application: str, moves_data: bool = False) -> bool:
        """Return whether each of an application's containers on a machine could run on another one."""
        return self.can_spare_all({machine}, application, moves_data)

    def can_spare_all(self, machines: Collection[str], application: str, moves_data: bool = False) -> bool:
        """Return whether each of an application's containers on these machines could run on one of the others."""
        return all(
            self.places(application, container.service, leaving=machines, moves_data=moves_data)
            for container in self._site.containers.running(application)
            if container.machine in machines and container.service in self.services(application)
        )

    def places(
        self, application: str, service: str, leaving: Collection[str] = (), moves_data: bool = False
    ) -> list[str]:
        """Return the machines that could certainly run a service, even beside all others from ``leaving`` machines."""
        site = self._site
        model = self._model
        names = {machine.name for machine in site.reachable()} - model.drained - site.impaired - set(leaving)
        if application == QUEUE and model.pool.is_constrained:
            names -= model.unlabelled
        if home := site.containers.home_of(application, service, moves_data):
            names &= {home}
        if site.registry.refusal:
            image = site.containers.images[application, service]
            names = {name for name in names if site.machines[name].place.images.has(image)}
        needed = max(self._need(application, service), sum(map(self._taken, leaving)))
        return [
            name
            for name in sorted(names)
            if model.servers[name].has_docker and self._taken(name) + needed <= _ROOMY * site.memory.size(name)
        ]

    def _need(self, application: str, service: str) -> int:
        """Return the most that a service has used or reserved, because estimates fall only after minutes."""
        return max(self._site.memory.peak_of(application), reservation(self._model.pool, application, service))

    def _taken(self, machine: str) -> int:
        containers = self._site.memory.users(machine)
        return sum(self._need(container.application, container.service) for container in containers)

    def _working(self, application: str, service: str) -> list[Container]:
        site = self._site
        return [
            container
            for container in site.containers.of(application, service)
            if container.machine not in site.isolated
            and container.number not in site.containers.unhealthy
            and container != site.memory.victim(container.machine)
            and site.containers.use(container)
        ]
