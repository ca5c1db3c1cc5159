"""``--close-port SERVICE=PORT``: a port of the Compose file is not published.

A stored choice is never dropped because the file has changed: a later edit or a rollback could bring the port back.
"""

from __future__ import annotations

from functools import cached_property

from ...apps.choices import Choice
from ..context import Context, Unit
from ..model import Port
from ..omissions import service_named
from . import pods
lazy from ...apps.exposure import closed_ports
lazy from ...apps.exposure.closed_ports import ClosedPort
lazy from ...apps.exposure.files import ServiceFile, Services, link
lazy from ...unitfile.host_ports import is_loopback_only

OPTION = "--close-port"
_SINCE = "0.7.0"


def choose(context: Context) -> dict[str, list[Port]]:
    """Store the choices in the units, and return the publications that they close, by service."""
    closer = _Closer(context)
    for choice in context.source.choices:
        if closed := closed_ports.of_choice(choice):
            closer.apply(choice, closed)
    return closer.closed


def _covered(unit: Unit, closed: ClosedPort) -> list[Port]:
    """Return the publications of these ports that other machines can reach."""
    ports = (port for port in unit.service.ports if closed.covers(port.target, port.protocol))
    return [port for port in ports if not is_loopback_only(port.host_ip)]


def _why_not(owner: Unit, closed: ClosedPort) -> str:
    """Explain why a new choice closes none of a service's ports."""
    ports = [port for port in owner.service.ports if not is_loopback_only(port.host_ip)]
    meant = [port for port in ports if port.published == str(closed.first)] or ports
    problem = f"port {closed.ports} of its container is not published to other machines"
    if not meant:
        return problem
    example = ClosedPort(closed.service, meant[0].target, meant[0].target, meant[0].protocol)
    return f"{problem}; name one that is, as in '{OPTION} {example.choice.subject}'"


class _Closer:
    def __init__(self, context: Context) -> None:
        self._context = context
        self.closed: dict[str, list[Port]] = {}

    @cached_property
    def _live(self) -> Services:
        deployed = self._context.source.deployed
        texts = deployed.texts if deployed is not None else {}
        units = (unit for unit in texts if unit.endswith(".service"))
        return link([ServiceFile(self._context.application, unit, texts[unit]) for unit in units])

    def apply(self, choice: Choice, closed: ClosedPort) -> None:
        """Apply one choice.  A new one must close something, because a typing error would leave the port open."""
        context = self._context
        is_stored = any(choice in file.choices for file in self._live.values())
        unit = context.units.get(service_named(context, closed.service))
        if unit is None and is_stored:
            self._apply_to_successors(choice, closed)
            return
        if unit is None:
            known = ", ".join(sorted(context.units))
            context.report.refuse((OPTION,), f"there is no service {closed.service[:80]!r}; there are {known}")
            return
        owner = pods.owner_of(context, unit)
        if owner.service.network_mode == "host":
            problem = "a port cannot be closed with network_mode host"
            remedy = f"; '--no-close-port {choice.subject}' accepts that it is open" if is_stored else ""
            unit.text.refuse(OPTION, problem + remedy)
        elif not is_stored and not _covered(owner, closed):
            unit.text.refuse(OPTION, _why_not(owner, closed))
        elif is_stored or context.requires(_SINCE, unit, OPTION):
            unit.record(choice)
            self._close(owner, choice, closed)

    def _apply_to_successors(self, choice: Choice, closed: ClosedPort) -> None:
        """The service may have been renamed, so no other one may begin to publish its port."""
        units = list(self._context.units.values())
        successors = [unit for unit in units if _covered(unit, closed) and not self._is_published_now(unit, closed)]
        for unit in successors:
            self._close(unit, choice, closed)

        def rank(unit: Unit) -> tuple[bool, bool, bool, str]:
            """A new line restarts a service, so prefer one that has it already, is new, or has no data."""
            live = self._live.get(unit.stem)
            return live is None or choice not in live.choices, live is not None, bool(unit.service.volumes), unit.stem

        if units:
            min(successors or units, key=rank).record(choice)
        self._context.report.warn(
            (OPTION,),
            f"there is no service {closed.service}, so no other may begin to publish port {closed.ports}; "
            f"'--no-close-port {choice.subject}' ends that",
        )

    def _is_published_now(self, unit: Unit, closed: ClosedPort) -> bool:
        return unit.stem in self._live and bool(self._live[unit.stem].public_among(closed))

    def _close(self, unit: Unit, choice: Choice, closed: ClosedPort) -> None:
        if ports := _covered(unit, closed):
            self.closed.setdefault(unit.name, []).extend(ports)
            text = f"{closed.ports} is not published, until you deploy with '--no-close-port {choice.subject}'"
            unit.text.note("ports", text)
