"""The troubles of the ingress: routes without an instance, the floating address, and certificates."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from msgspec.structs import replace

from ...apps.records import ROLLBACK_RISK, AppRecord, Phase
from ...ingress.certificates.plan import Inventory
from ...ingress.certificates.records import Source
from ...ingress.certificates.status import CertificateRow, State
from ...ingress.claims import family
from ...ingress.floating import FLOATING_UNIT, Holding, disagreement
from ...ingress.outages.silent_routes import SILENT_S
from ...ingress.records import UNIT
from ...unitfile.ingress.routes import Tls
from ..applications.units import Copy
from ..broken_paths import REPAIR_TUNNEL
from ..planned import OUTAGES
from ..report import some
from ..trouble import Kind, Severity, Subject, Trouble, argosy, id_of

#: Seconds after the beginning of a release from which a route without an instance is critical again.
DEPLOYMENT_S = 300.0
_SUMMARIES = {
    State.FAILING: "cannot be renewed",
    State.ENDING: "expires soon",
    State.EXPIRED: "has expired",
    State.UNREADABLE: "cannot be read",
    State.PROVISIONAL: "is missing, so one from the internal CA is used instead",
}


def route_down(route: str, copy: Copy) -> Trouble:
    """A unit that should run has a route, and no instance gets its requests."""
    return Trouble(
        id=id_of(Kind.ROUTE_DOWN, route),
        kind=Kind.ROUTE_DOWN,
        severity=Severity.CRITICAL,
        subject=Subject.ROUTE,
        name=route,
        app=copy.app,
        unit=copy.unit,
        summary=f"the route {route} answers 503",
        reason=f"it has no healthy instance that the ingress can reach; {copy.unit} should serve it",
        remedy="Fix whatever prevents the unit from serving requests, and restart it",
        fix=argosy("unit", "restart", copy.unit),
        details=argosy("app", "status", copy.app) if copy.app else argosy("ingress", "list"),
    )


def unreachable(route: str, copy: Copy, machines: Sequence[str]) -> Trouble:
    """A route has instances that count as healthy, but the ingresses of these machines can connect to none."""
    return replace(
        route_down(route, copy),
        reason=f"{copy.unit} is running, but the ingress of {some(machines)} cannot connect to any instance",
        remedy="Check that it listens on the route's port, and that no firewall blocks that. If it hangs, restart it",
        details=argosy("ingress", "list"),
    )


def without_login(route: str, copy: Copy, login: str) -> Trouble:
    """A route admits nobody, because the service with the host name ``login`` has no instance to ask."""
    return replace(
        route_down(route, copy),
        reason=f"its login service {login} has no healthy instance",
        remedy="Start or repair the login service, or correct its name in auth=",
        fix=argosy("service", "list"),
    )


def behind_broken_tunnel(trouble: Trouble, home: str, machines: Sequence[str]) -> Trouble:
    """Give a trouble of :func:`unreachable` its cause, which a restart of the unit would not repair."""
    return replace(
        trouble,
        reason=f"{trouble.reason}: the tunnel between {home} and {some(machines)} is broken",
        remedy=REPAIR_TUNNEL,
        fix=argosy("network", "check", home, machines[0]),
    )


def only_errors(route: str, copy: Copy) -> Trouble:
    """A route has instances that get its requests, and none of those succeeds."""
    return replace(
        route_down(route, copy),
        summary=f"the route {route} answers with errors",
        reason=f"{copy.unit} is running, but visitors get only server errors (5xx)",
        remedy="Fix the error in the unit's log, and check the services that it needs",
        fix=argosy("unit", "logs", copy.unit),
        details=argosy("ingress", "logs", "--route", route, "--status", "5xx"),
    )


def no_answers(route: str, copy: Copy) -> Trouble:
    """A route has instances that accept its requests, and answer none."""
    return replace(
        route_down(route, copy),
        summary=f"the route {route} answers nothing",
        reason=f"{copy.unit} accepts requests, but has answered none for {SILENT_S:.0f} s",
        remedy="Find out what it waits for, such as a lock in its database. If it hangs by itself, restart it",
        details=argosy("unit", "logs", copy.unit),
    )


def with_causes(troubles: Sequence[Trouble]) -> list[Trouble]:
    """Let the alert about a route name the trouble of its unit, which an earlier message may have reported."""
    causes = {
        family(trouble.unit): trouble.summary
        for trouble in troubles
        if trouble.kind in OUTAGES and trouble.subject is Subject.UNIT
    }
    return [
        replace(trouble, alert_reason=causes.get(family(trouble.unit), ""))
        if trouble.subject is Subject.ROUTE and not trouble.alert_reason
        else trouble
        for trouble in troubles
    ]


def during_deployment(down: Trouble, record: AppRecord | None, now: float) -> Trouble:
    """Return a route's trouble with what a release has to do with it.

    The route is down for a while if the release creates its service, or replaces the only instance. While any service
    is being replaced, a restart would only start the same version again, so the remedy is the rollback.
    """
    if record is None or record.deployment is None or record.releases[-1].failure:
        return down
    release = record.releases[-1]
    if family(down.unit) in release.changes and now <= release.began + DEPLOYMENT_S:
        down = replace(
            down,
            severity=Severity.WARNING,
            summary=f"the route {down.name} waits for release {release.number} of {down.app}",
            reason=f"{down.unit} is being deployed, and no other instance serves the route meanwhile",
            remedy="Wait for the deployment to finish; use two replicas to update without downtime",
            fix=argosy("app", "status", down.app),
        )
    if not record.current or record.deployment.phase is not Phase.ROLLING:
        return down
    return replace(
        down,
        remedy=f"Wait for release {release.number} if its log shows progress, or else roll it back. {ROLLBACK_RISK}",
        fix=argosy("app", "rollback", down.app),
        details=argosy("app", "logs", down.app),
    )


def not_running() -> Trouble:
    """The ingress is enabled, and no machine runs HAProxy."""
    return Trouble(
        id=id_of(Kind.ROUTE_DOWN),
        kind=Kind.ROUTE_DOWN,
        severity=Severity.CRITICAL,
        subject=Subject.UNIT,
        name=UNIT,
        unit=UNIT,
        summary="no route is served",
        reason="the ingress is enabled, but runs on no machine",
        remedy="Fix the cause, and restart the ingress",
        fix=argosy("unit", "restart", UNIT),
        details=argosy("ingress", "list"),
    )


def of_floating_address(holdings: Mapping[str, Holding]) -> list[Trouble]:
    """A trouble unless exactly one of the machines that are up, given by name, holds the address."""
    states = {name: holding.state for name, holding in holdings.items()}
    if not states or not (reason := disagreement(states)):
        return []
    trouble = Trouble(
        id=id_of(Kind.ROUTE_DOWN, FLOATING_UNIT),
        kind=Kind.ROUTE_DOWN,
        severity=Severity.WARNING if "unknown" in states.values() else Severity.CRITICAL,
        subject=Subject.UNIT,
        name=FLOATING_UNIT,
        unit=FLOATING_UNIT,
        summary="the floating address is not held by exactly one machine",
        reason=reason,
        remedy="Fix the cause, and check the result",
        fix=argosy("ingress", "enable"),
        details=argosy("ingress", "list"),
    )
    return [trouble]


def of_certificate(row: CertificateRow, inventory: Inventory) -> Trouble | None:
    """The trouble of a certificate that is in use.  Those of a host name share an id, whoever signs them."""
    if not row.serves or row.state not in _SUMMARIES:
        return None
    host = row.serves[0]
    is_ordered = host in inventory.orders or row.wants_acme or row.source == Source.ACME
    if row.state is State.PROVISIONAL and is_ordered and inventory.directory and not inventory.order_of(host).problem:
        return None  # the first order has not failed
    if row.state is State.UNREADABLE:
        remedy = "Use your recovery key to make the cluster's secrets readable again"
        fix = argosy("secret", "recover", "FILE")
    elif row.source == Source.OPERATOR or (row.state is State.PROVISIONAL and not is_ordered):
        remedy = "Add a new certificate"
        fix = argosy("certificate", "add", "FILE")
    elif is_ordered and not inventory.directory:
        remedy = f"Configure an ACME server, or remove tls={Tls.ACME} from the route"
        fix = argosy("ingress", "enable", "--acme", "URL")
    else:
        remedy = "Fix the cause, and retry now"
        fix = argosy("certificate", "renew", host)
    return Trouble(
        id=id_of(Kind.CERTIFICATE, "ingress", row.name),
        kind=Kind.CERTIFICATE,
        severity=Severity.WARNING if row.state in (State.FAILING, State.ENDING) else Severity.CRITICAL,
        subject=Subject.CERTIFICATE,
        name=row.name,
        summary=f"the certificate of {host} {_SUMMARIES[row.state]}",
        reason=row.problem or "clients reject the certificate",
        remedy=remedy,
        fix=fix,
        details=argosy("certificate", "list"),
    )
