"""Decides which routes a release has when it returns, and which ports stay closed for them.  Pure."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace

from ...ingress import claims
from ...ingress.claims import Claim
from ...unitfile.ingress import routes
from ...unitfile.ingress.routes import Tls
from .. import choices
from ..choices import Choice, Kind
from ..project import scoped
from . import protections
from .files import Entrance, ServiceFile, Services, with_options
from .transfer import Occasion, Transfer

#: Routes by their subjects.  A subject has two if its TLS is passed through.
_Groups = dict[str, list[Entrance]]


def carry(transfer: Transfer) -> None:
    """Give the target its routes."""
    _Routing(transfer).carry()


def _grouped(entrances: Iterable[Entrance]) -> _Groups:
    groups: _Groups = {}
    for entrance in entrances:
        groups.setdefault(entrance.subject, []).append(entrance)
    return groups


def _active(services: Services) -> _Groups:
    return _grouped(entrance for file in services.values() for entrance in file.entrances())


def _suspended(transfer: Transfer) -> _Groups:
    """Return the routes that suspended choices stand for, one for each port that they have closed."""
    found = []
    for choice, ports in transfer.suspended.items():
        if choice.kind == Kind.ROUTE:
            secret = routes.parse(choice.value).options.password_secret
            text = with_options(
                choice.value, [("password-secret", scoped(transfer.application, secret))] if secret else []
            )
            found += [Entrance(transfer.stem(choice.service), text.replace("%", "%%"), port, choice) for port in ports]
        elif choice.kind == choices.FILE_ROUTE:
            found += [Entrance(choice.service, choice.value, port) for port in ports]
    return _grouped(found)


def _is_protected(group: list[Entrance]) -> bool:
    return any(entrance.protections for entrance in group)


def _host(route: str) -> str:
    return routes.host_of(route.removeprefix(routes.TLS))


class _Routing:
    def __init__(self, transfer: Transfer) -> None:
        self._transfer = transfer
        self._earlier = _active(transfer.target)
        self._suspended = _suspended(transfer)
        self._present = _grouped(
            replace(entrance, password="") if entrance.password in transfer.lost_versions else entrance
            for group in (_active(transfer.present) | self._suspended).values()
            for entrance in group
            if transfer.occasion is not Occasion.DEPLOYMENT or entrance.choice in transfer.chosen
        )
        self._by_name = {entrance.name: entrance for group in self._present.values() for entrance in group}
        self._siblings: dict[str, list[Entrance]] = {}  # by the target's service, the present routes that may be its
        for entrance in self._by_name.values():
            for file in self._files_for(entrance):
                self._siblings.setdefault(file.service, []).append(entrance)
        self._foreign: dict[str, list[Claim]] = {}  # by host name
        for claim in transfer.foreign:
            self._foreign.setdefault(_host(claim.route), []).append(claim)
        self._result: _Groups = {}
        self._by_host: dict[str, list[Entrance]] = {}  # the same routes
        self._left_out: _Groups = {}

    def carry(self) -> None:
        """Decide on the present routes first, so that they prevail over earlier ones that contradict them."""
        transfer = self._transfer
        self._forget_suspended()
        for group in self._present.values():
            if _is_protected(group) or group[0].choice in transfer.chosen:
                self._keep(group)
        for subject, group in sorted(self._earlier.items(), reverse=True):  # Longer paths come first.
            if subject not in self._result and subject not in self._left_out:
                self._bring_back(group)
        for group in self._left_out.values():
            self._guard(group[0])
        by_service: dict[str, list[Entrance]] = {service: [] for service in transfer.target}
        for entrance in (entrance for group in self._result.values() for entrance in group):
            by_service[entrance.service].append(entrance)
        narrowed = {service for service, _ in transfer.closed}
        for service, entrances in by_service.items():
            file = transfer.target[service]
            if file.publisher.service in narrowed:  # A route without a port would turn to the next published one.
                entrances = [one.leading_to(one.port) if one.port else one for one in entrances]
            file.set_entrances(entrances)
        for subject, group in self._left_out.items():
            if group[0].choice is not None:
                transfer.suspend(group[0].choice, {entrance.port for entrance in group})
            elif subject in self._present and _is_protected(group):
                for entrance in group:
                    choice = Choice(choices.FILE_ROUTE, subject, entrance.service, entrance.text)
                    transfer.suspend(choice, [entrance.port])

    def _forget_suspended(self) -> None:
        """Drop what the target had suspended in its own time.  The present release knows better."""
        transfer = self._transfer
        if transfer.present and transfer.occasion is not Occasion.DEPLOYMENT:
            for file in transfer.target.values():
                stale = [one for one in choices.suspended([file.text]) if one.kind in (Kind.ROUTE, choices.FILE_ROUTE)]
                file.forget(stale)
                file.choices = [choice for choice in file.choices if choice not in stale]
                for choice in stale:
                    self._earlier.pop(choice.subject, None)  # It was only a guard.

    def _files_for(self, entrance: Entrance) -> list[ServiceFile]:
        """Return the target's files that may have the service of a present route."""
        file = self._file_for(entrance)
        return [file] if file is not None else self._transfer.counterparts(entrance.service)

    def _file_for(self, entrance: Entrance) -> ServiceFile | None:
        """Find the service of a present route by its name, or else by the route that it had under another name."""
        named = [self._transfer.stem(entrance.choice.service)] if entrance.choice is not None else []
        routed = [earlier.service for earlier in self._earlier.get(entrance.subject, ())]
        files = (self._transfer.target.get(service) for service in (entrance.service, *named, *routed))
        return next(filter(None, files), None)

    # -- the present routes -----------------------------------------------------------------------

    def _keep(self, group: list[Entrance]) -> None:
        """Give the target a present route, or leave it out.  Either way, its ports stay closed."""
        transfer = self._transfer
        try:
            kept = self._merged(group) or [self._moved(entrance) for entrance in group]
            self._add(kept)
        except (ValueError, protections.Unprotectable) as error:
            kept = []
            self._leave_out(group, str(error))
        for entrance in kept:
            transfer.keep_closed([transfer.target[entrance.service]], entrance.port, group[0].service)
        for entrance in group:
            if entrance.service in transfer.target or not kept:
                transfer.keep_closed(self._files_for(entrance), entrance.port, entrance.service)
        if kept and kept != self._earlier.get(group[0].subject) and _is_protected(group):
            transfer.notes.append(f"note: the route {group[0].subject} keeps its present protection")

    def _merged(self, group: list[Entrance]) -> list[Entrance]:
        """Return the target's own form of a route with the present protections; nothing if the present form stays."""
        earlier = self._earlier.get(group[0].subject, [])
        choice = group[0].choice
        if earlier and self._transfer.occasion is Occasion.DEPLOYMENT and earlier[0].choice == choice:
            return earlier
        if {entrance.name for entrance in earlier} != {entrance.name for entrance in group}:
            return []
        if choice is not None and (choice in self._transfer.chosen or earlier[0].choice is None):
            return []
        if self._transfer.occasion is Occasion.RESTORE:
            earlier = [replace(entrance, choice=None) for entrance in earlier]
        return self._inheriting(earlier)

    def _moved(self, entrance: Entrance) -> Entrance:
        """Return a present route as the target can have it, unless it would then lead to what others protect."""
        fitted = self._fitted(entrance)
        if self._leads_elsewhere(entrance, fitted) and self._inheriting([fitted]) != [fitted]:
            raise protections.Unprotectable(f"it would bypass the protection of {fitted.service}")
        return fitted

    def _fitted(self, entrance: Entrance) -> Entrance:
        """Return a present route as the target can have it; raises ``ValueError``."""
        file = self._file_for(entrance)
        if file is None:
            raise ValueError(f"the release has no service {entrance.service}")
        if not file.takes_routes:
            raise ValueError(f"{file.service} is a job, or is not in the private network")
        if len(self._suspended.get(entrance.subject, ())) > 1:
            raise ValueError("only the Compose file tells which port has TLS")
        entrance = replace(entrance, service=file.service)
        if file.spec.container is None:
            if entrance.route.port.isidentifier() and entrance.route.port not in dict(file.spec.ports):
                raise ValueError(f"{file.service} has no port {entrance.route.port}")
            return entrance
        ports = file.ports - {routes.DISCARD_PORT}
        routed = {one.port for one in self._earlier.get(entrance.subject, ()) if one.name == entrance.name}
        is_fixed = _names_port(entrance.choice) and not (routed & ports and self._has_other_image(file, entrance))
        if entrance.port in ports or not ports or is_fixed:
            return entrance.leading_to(entrance.port) if entrance.port else entrance
        ports = routed or ports
        if len(ports) > 1 or 0 in ports or routes.is_stream(entrance.name):
            raise ValueError(f"{file.service} has other ports in this release")
        return entrance.leading_to(min(ports))

    def _has_other_image(self, file: ServiceFile, entrance: Entrance) -> bool:
        """Return whether the port of a present route was chosen for another image than that of the target's file."""
        now = self._transfer.present.get(entrance.service)
        return now is not None and now.image != file.image

    # -- the earlier routes -----------------------------------------------------------------------

    def _bring_back(self, group: list[Entrance]) -> None:
        """Keep a route of the target, unless it is no longer wanted or no longer fits."""
        transfer = self._transfer
        first = group[0]
        if transfer.occasion is Occasion.DEPLOYMENT:  # Its author has asked for it just now.
            self._result[first.subject] = group
            return
        if transfer.occasion is Occasion.RESTORE and transfer.present and first.choice is not None:
            if first.subject not in self._present:
                self._publish_again(group)
                return
            group = [replace(entrance, choice=None) for entrance in group]  # It has moved into the Compose file.
        try:
            self._add(self._inheriting(group))
        except (ValueError, protections.Unprotectable) as error:
            successors = [one.subject for one in self._siblings.get(first.service, ())]
            self._leave_out([replace(one, choice=None) for one in group] if transfer.present else group, str(error))
            for subject in successors:  # Without its present routes, the service would have none.
                if not any(subject in known for known in (self._result, self._left_out, self._earlier)):
                    self._keep(self._present[subject])

    def _inheriting(self, group: list[Entrance]) -> list[Entrance]:
        """Return routes with the present protections of what they lead to, and the protected paths that they lack."""
        found = (protections.inherited(one, self._by_name, self._siblings_of(one)) for one in group)
        return [one for own in found for one in own if one is own[0] or one.subject not in self._result]

    def _siblings_of(self, entrance: Entrance) -> list[Entrance]:
        """Return the present routes of a route's service, except for those that certainly lead to another port."""
        others = self._transfer.target[entrance.service].ports - {entrance.port}
        return [
            sibling
            for sibling in self._siblings.get(entrance.service, ())
            if sibling.port not in others
            # In doubt, a protection is inherited, but no route proves that the service is public.
            if (sibling.protections and sibling.name != entrance.name) or not self._leads_elsewhere(sibling, entrance)
        ]

    def _leads_elsewhere(self, present: Entrance, coming: Entrance) -> bool:
        """Return whether a present route leads to another service or port, although that of ``coming`` exists now."""
        now = self._transfer.present.get(coming.service)
        if now is None or present.service not in self._transfer.present:
            return False
        return present.service != coming.service or (present.port != coming.port and coming.port in now.ports)

    def _publish_again(self, group: list[Entrance]) -> None:
        """Give a service whose stored route has been removed since the ports that it publishes in its place."""
        file = self._transfer.target[group[0].service]
        now = self._transfer.present.get(file.service)
        targets = {entrance.port for entrance in group}
        ports = [port for port in now.published if port.port in targets] if now is not None else []
        file.publish(ports)

    # -- the result -------------------------------------------------------------------------------

    def _add(self, entrances: list[Entrance]) -> None:
        """Accept all of these routes or none; raises ``ValueError``."""
        if self._transfer.refusal:
            raise ValueError(self._transfer.refusal)
        for entrance in entrances:
            if owner := self._owner(entrance):
                raise ValueError(f"it belongs to {owner} now")
            for other in self._by_host.get(_host(entrance.name), ()):
                if _hides(entrance, other) or _hides(other, entrance):
                    raise ValueError(f"it cannot be served beside {other.name}")
        self._result |= _grouped(entrances)
        for entrance in entrances:
            self._by_host.setdefault(_host(entrance.name), []).append(entrance)

    def _owner(self, entrance: Entrance) -> str:
        """Return the unit of another owner that has taken a route, or an empty string."""
        file = self._transfer.target.get(entrance.service) or next(iter(self._transfer.target.values()))
        claim = Claim(entrance.name, file.spec.service, entrance.route.tls, file.unit)
        rivals = self._foreign.get(_host(entrance.name), ())
        return next((rival.unit for rival in rivals if claims.conflict([rival], [claim])), "")

    def _leave_out(self, group: list[Entrance], why: str) -> None:
        subject = group[0].subject
        self._left_out[subject] = group
        text = f"warning: the route {subject} is left out, because {why}; no port is published in its place"
        if group[0].choice is not None:
            text += f". It stays stored for a deployment that it fits, until '--no-route {subject}' removes it"
        self._transfer.notes.append(text)

    def _guard(self, lost: Entrance) -> None:
        """Keep the requests for a protected route that was left out from a shorter route or a wildcard."""
        if not lost.protections or self._owner(lost) or not self._transfer.may_record:
            return
        if any(_hides(other, lost) or _hides(lost, other) for other in self._by_host.get(_host(lost.name), ())):
            return
        for name in claims.covering(lost.name):
            outer = next((one for one in self._result.get(name.removeprefix(routes.TLS), ()) if one.name == name), None)
            if outer is None and all(claim.route != name for claim in self._foreign.get(_host(name), ())):
                continue
            services = [service for service, file in self._transfer.target.items() if file.takes_routes]
            if services:
                guard = replace(lost, service=outer.service if outer is not None else services[0], choice=None)
                self._result[lost.subject] = [guard.leading_to(routes.DISCARD_PORT)]
                self._transfer.notes.append(f"note: requests for {lost.name} get an error, and do not go to {name}")
            return


def _names_port(choice: Choice | None) -> bool:
    return choice is not None and "port" in dict(routes.parts_of(choice.value))


def _hides(passed: Entrance, other: Entrance) -> bool:
    """Return whether a route passes TLS through, and so takes the requests of another route of its host name."""
    is_weaker = not set(other.protections) <= set(passed.protections)
    return passed.name.startswith(routes.TLS) and (other.route.tls is not Tls.NONE or is_weaker)
