"""A fleet as it is operated: in three sites, with secrets, alerts and scrapes, and with machines that return."""

from __future__ import annotations

import json
from collections.abc import Iterator
from functools import partial

import msgspec

from actors.operator.verbs.file import PIN_SECRET
from argosy.cli.apps.projects.folder import units_of
from argosy.cli.files.parts import with_lines
from argosy_core.rules.apps.project import scoped
from argosy_core.rules.cluster.sites import SITE_LABEL
from argosy_core.rules.compose.source import Source
from argosy_core.rules.compose.translation import translate
from argosy_core.rules.unitfile.directives.files import SECRET_VERSION_KEY
from metrics.exporter import Exporter

from ..fleets.hollow_apps import BACKEND, Application, compose_file
from .fleet import Fleet
from .hosts import AgentHost, Host, VoterHost

_SITES = ("a", "b", "c")
#: One application in so many has an exclusive backend, whose machine's lease cannot rest.
_EXCLUSIVE_SHARE = 10
_SECRET = "password"
#: Virtual seconds between two scrapes of a host, by its role.
_SCRAPE_S = {"voter": 15.0, "agent": 60.0}
#: Virtual seconds between two looks at a rebooted machine that has no lease yet.
_LEASE_LOOK_S = 0.1


class SitedFleet(Fleet):
    """Each site has a voter and a third of the agents."""

    deployments_max = 100
    #: The pages of metrics that hosts have rendered.
    scrapes = 0
    #: The containers that have stopped on machines with power, and those of them that the fence has stopped.
    stops = 0
    fenced_stops = 0
    #: The leases that healthy machines had lost before their power was cut.
    _earlier_lapses = 0

    def start(self) -> None:
        """Boot all hosts in their sites, add an alert target, and begin the scrapes."""
        for number, host in enumerate(self.hosts):
            host.identity.metadata[SITE_LABEL] = _SITES[number % len(_SITES)]
        super().start()
        self.ledger.on_end = self._note_stop
        self.ask("notify.add", url="json://127.0.0.1/alerts")
        for number, host in enumerate(self.hosts):
            self._plan_scrape(host, share=number / len(self.hosts))

    @property
    def alerts(self) -> int:
        """The number of messages that the alert target has received."""
        return len(self._around.outbox.messages)

    def site_of(self, member: Host) -> list[Host]:
        """Return all machines in the site of this one."""
        site = member.identity.metadata[SITE_LABEL]
        return [host for host in self.hosts if host.identity.metadata[SITE_LABEL] == site]

    def _prepare(self, name: str, application: Application) -> dict[str, object]:
        """Store a secret of the application, which all its containers get."""
        config = compose_file(name, application)
        config["secrets"] = {_SECRET: {"name": f"{name}_{_SECRET}", "environment": "PASSWORD"}}
        for service in config["services"].values():
            service["secrets"] = [{"source": _SECRET}]
        if len(self.applications) % _EXCLUSIVE_SHARE == 1:
            config["services"][BACKEND]["x-argosy"] = {"on_partition": "stop"}
        password = f"the password of {name}"
        source = Source(
            "compose.yaml", f"/srv/{name}", json.dumps(config).encode(), None, variables={"PASSWORD": password}
        )
        units = units_of(translate(source, name))
        pin = self._send(PIN_SECRET(name, scoped(name, _SECRET), password.encode()))
        self.until("a secret", lambda: pin.done, look_s=0.001)
        files = [with_lines(file, "secrets", lambda _: [f"{SECRET_VERSION_KEY}={pin.get()}"]) for file in units.files]
        return {"name": name, "files": msgspec.to_builtins(files), "replicas": units.replicas}

    # -- scrapes ----------------------------------------------------------------------------------

    def _plan_scrape(self, host: Host, share: float = 1.0) -> None:
        host.loop.call_later(share * _SCRAPE_S[host.identity.role], partial(self._scrape, host))

    def _scrape(self, host: Host) -> None:
        if host.is_alive:
            self._plan_scrape(host)
            self._render(host, Exporter(host.actors.system.metrics, host.actors.router.metrics).pieces())

    def _render(self, host: Host, pieces: Iterator[bytes]) -> None:
        """Render one metric in each iteration of the host's loop."""
        if next(pieces, None) is None:
            self.scrapes += 1
        else:
            host.loop.call_soon(partial(self._render, host, pieces))

    # -- power ------------------------------------------------------------------------------------

    def lapses(self) -> int:
        """Return the number of boots in which a machine has lost its first lease while it had power."""
        return self._earlier_lapses + super().lapses()

    def _note_stop(self, unit: str, machine: str) -> None:
        """Count a container that has stopped although its machine has power, and say which one and why."""
        host = next(host for host in self.hosts if host.name == machine)
        if not host.is_alive:
            return
        self.stops += 1
        self.fenced_stops += host.is_fenced
        why = "its machine has not renewed its lease in time" if host.is_fenced else "its machine was told to stop it"
        self.say(f"{unit} has stopped on {machine} at {self.timeline.now:.1f} s: {why}")

    def cut_power(self, hosts: list[Host]) -> None:
        """Lose machines that will return, and remember which of them had lost their leases before."""
        self._earlier_lapses += sum(self._first_leases.pop(host) != self._lease_of(host) for host in hosts)
        self.lose(hosts)

    def restore_power(self, lost: AgentHost | VoterHost) -> None:
        """Boot a machine, whose new host takes the place of the lost one."""
        host = lost.rebooted()
        for group in (self.hosts, self.voters, self.agents):
            if lost in group:
                group[group.index(lost)] = host
        self._plan_scrape(host)
        self._note_first_lease(host)

    def _note_first_lease(self, host: Host) -> None:
        """Ask the machine itself, because the store may still have the lease of its previous boot."""
        machine = host.actors.machine
        if machine.view is not None and machine.view.held:
            self._first_leases[host] = machine.actor_inbox.actor._lease.id
        else:
            self.timeline.at(self.timeline.now + _LEASE_LOOK_S, partial(self._note_first_lease, host))

    def is_complete(self) -> bool:
        """Return whether every machine has obtained a lease since its last boot."""
        return len(self._first_leases) == len(self.hosts)
