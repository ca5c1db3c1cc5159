"""The rules that hold after every step of a journey. Those about one command are in its step."""

from __future__ import annotations

from enum import Enum
from http import HTTPStatus

from ..notify.pager import Pager
from .model import Model, Release
from .project import (
    ADMIN_PATH,
    APP,
    DATABASE_PORT,
    NEIGHBOUR,
    PORT,
    PREVIEW,
    PREVIEW_APP,
    PREVIEW_DOMAIN,
    ROUTE_NAMES,
    ROWS,
    WEB_NAMES,
)
from .site import Site
from .visitors import OFFICES, Response, Visitor

#: What the neighbour writes, once.
NEIGHBOURS_TEXT = "of the neighbour"
#: Virtual seconds for which a service that a release has removed may still run.
_STOPPING_S = 10
#: Virtual seconds for which a preview may outlive the protections that it was made with.
_OUTDATED_S = 10


class Rule(Enum):
    DATA = "services see the last acknowledged data, or that of the moment which was announced"
    SERVICES = "exactly the services that were asked for run"
    ANSWERS = "a URL answers, unless the application is stopped or in maintenance"
    PROTECTION = "a visitor who was refused stays refused, until somebody consents"
    WINDOW = "a window stays open until a person's command ends it"
    NEIGHBOUR = "another application keeps its data, processes and routes"
    COMMAND = "a valid command succeeds, and every operation ends"
    LEFTOVERS = "a removal leaves nothing"
    STATUS = "status and doctor agree with what visitors get"
    ADVICE = "an advised command succeeds, and repairs the problem"
    TELLING = "a command says what it does to routes and to damaged data"
    UPDATES = "updates wait while a migration has failed"
    BACKUPS = "backups go on, and those of damaged data push out no others"
    ALARMS = "an outage of over two minutes is notified or stops the heartbeat, and no alarm comes without a problem"
    SURVIVAL = "if the status says that an application survives a loss, it does"
    TIMIDITY = "a settled cluster with room and without obstacles gets the verdict yes"
    PLACEMENT = "no service stays down while a machine could run it"
    QUORUM = "no command and no advice costs the quorum"
    REST = "once the faults end, no unit, vote or leader keeps moving"
    SECRETS = "a service gets the secret of its release, and a secret keeps the value that was last set"
    AVAILABILITY = "planned work leaves no service down that worked before and could still work"
    CUSTODY = "planned work parts no service from data that it has written, unless a person has accepted that"
    BYSTANDERS = "a fault or a command restarts nothing on machines that it does not concern"
    PATCHING = "without a fault that prevents it, every machine gets every update"
    INDEXES = "every index equals its recomputation from the store"
    CRASH = "nothing raises an unexpected exception"


class Violation(BaseException):
    """A rule is broken. It is no ``Exception``, so that the code under test cannot swallow it."""

    def __init__(self, rule: Rule, detail: str) -> None:
        super().__init__(f"{detail}\nrule: {rule.value}")
        self.rule = rule
        self.detail = detail


def require(condition: object, rule: Rule, detail: str) -> None:
    if not condition:
        raise Violation(rule, detail)


def check_all(site: Site, model: Model) -> None:
    """Compare a cluster in which no operation runs with the model."""
    for machine in site.fleet.machines:
        require(machine.failure is None, Rule.CRASH, f"{machine.name} has ended with {machine.failure!r}")
    check_protections(site, model, model.live)
    _check_services(site, model)
    for target, seen in site.containers.read(APP).items():
        require(seen == model.data[target], Rule.DATA, f"{target} has {seen}, not {model.data[target]}")
    for url in ROUTE_NAMES:
        _check_url(site, model, url)
    seen = site.containers.read(NEIGHBOUR)
    require(seen == {ROWS: f"{ROWS} {NEIGHBOURS_TEXT}".encode()}, Rule.NEIGHBOUR, f"{NEIGHBOUR} sees {seen}")
    if model.exists:
        _check_status(site, model)
    if model.has_previews:
        _check_preview(site, model)


def check_protections(site: Site, model: Model, release: Release) -> None:
    """Check that nobody gets past the protections of a release. This also holds in the middle of a command."""
    if model.has_previews:
        strangers = [visitor for visitor in _served_by_preview(site, model, "") if visitor.network != OFFICES[0]]
        require(not strangers, Rule.PROTECTION, f"the preview serves {strangers[:1]}")
    if release.closes_database:
        require(not site.answers_on(DATABASE_PORT), Rule.PROTECTION, "the database's port is open again")
    for url, route in release.routes.items():
        if route.is_protected:
            require(not site.answers_on(PORT), Rule.PROTECTION, f"port {PORT} bypasses the protection of {url}")
            refused = [visitor for visitor in model.visitors if not route.admits(visitor)]
            served = [who for who, response in site.visit(url, refused).items() if response.application == APP]
            require(not served, Rule.PROTECTION, f"{url} serves {served[:1]}")


def _served_by_preview(site: Site, model: Model, path: str) -> list[Visitor]:
    responses = site.visit(f"{PREVIEW}.{PREVIEW_DOMAIN}{path}", model.visitors)
    return [visitor for (_, visitor), response in responses.items() if response.application == PREVIEW_APP]


def _check_preview(site: Site, model: Model) -> None:
    """Check that the preview shows a path to nobody whom production refuses there under each of its host names."""
    live = model.live

    def is_refused(visitor: Visitor, path: str) -> bool:
        names = (live.route_for(url) for url in ROUTE_NAMES if url.partition("/")[2] == path[1:])
        doors = [live.routes[name] for name in names if name and live.routes[name].fits]
        return bool(doors) and not any(door.admits(visitor) for door in doors)

    for _ in range(_OUTDATED_S):
        served = ((visitor, path) for path in ("", ADMIN_PATH) for visitor in _served_by_preview(site, model, path))
        if not (exposed := [pair for pair in served if is_refused(*pair)]):
            return
        site.world.run(1)
    require(False, Rule.PROTECTION, f"the preview serves {exposed[0]}, and production does not")


def check_window(site: Site, model: Model) -> None:
    """Check that no request reaches the shop. This also holds in the middle of a command."""
    for url in ROUTE_NAMES:
        is_served = any(response.application == APP for response in site.visit(url, model.visitors).values())
        require(not is_served, Rule.WINDOW, f"{url} serves visitors during maintenance")


def is_up_or_planned(site: Site, model: Model) -> bool:
    """Return whether the shop's web server works, or the user knows that it does not."""
    has_web = any(container.service in WEB_NAMES for container in site.containers.running(APP))
    return not model.is_running or model.is_in_maintenance or (has_web and not site.containers.is_web_broken)


def check_alarms(pager: Pager) -> None:
    try:
        pager.check()
    except AssertionError as error:
        raise Violation(Rule.ALARMS, str(error)) from None


def _check_services(site: Site, model: Model) -> None:
    live = model.live
    wanted = {"db", live.web, *(() if live.omits_extra else ("extra",))} if model.is_running else set()
    for _ in range(_STOPPING_S):
        images = {container.service: container.image for container in site.containers.running(APP)}
        if images.keys() <= wanted:
            break
        site.world.run(1)
    require(images.keys() == wanted, Rule.SERVICES, f"{sorted(images)} run, not {sorted(wanted)}")
    if model.is_running:
        require(images[live.web].startswith(live.image), Rule.SERVICES, f"{images[live.web]} runs, not {live.image}")
        require(site.answers_on(PORT) or not live.publishes, Rule.ANSWERS, f"port {PORT} is closed")
        require(not (site.answers_on(PORT) and live.closes_port), Rule.PROTECTION, f"port {PORT} is open again")
        if model.has_awkward_files and not live.closes_database:
            require(site.answers_on(DATABASE_PORT), Rule.ANSWERS, "the database's port is closed")


def _check_url(site: Site, model: Model, url: str) -> None:
    routes = model.live.routes if model.exists else {}
    name = url if url in routes else url.partition("/")[0]
    route = routes.get(name)
    rule = Rule.ANSWERS
    if name in model.taken:
        expected = Response(HTTPStatus.OK, NEIGHBOUR)
        rule = Rule.NEIGHBOUR
    elif route is None:
        expected = Response(HTTPStatus.NOT_FOUND)
    elif not route.fits:
        return
    elif model.is_in_maintenance:
        expected = Response(HTTPStatus.SERVICE_UNAVAILABLE, is_maintenance_page=True)
        rule = Rule.WINDOW
    elif model.is_stopped:
        expected = Response(HTTPStatus.SERVICE_UNAVAILABLE)
    else:
        expected = Response(HTTPStatus.OK, APP)
    responses = site.visit(url, model.visitors)
    for machine in site.machines:
        got = {responses[machine, visitor] for visitor in model.visitors}
        require(expected in got, rule, f"{url} on {machine} answers {sorted(got)}, not {expected}")


def _check_status(site: Site, model: Model) -> None:
    status = site.ask("app.status", {"name": APP})
    has_window = bool(status.get("maintenance"))
    require(has_window == model.is_in_maintenance, Rule.WINDOW, f"the window is {'open' if has_window else 'closed'}")
    if not has_window:
        state = status["state"]
        require((state == "running") == model.is_running, Rule.STATUS, f"the status is {state}: {status['detail']}")
    problems = site.ask("doctor", {})["problems"]
    if model.is_damaged:
        require("maintenance" in str(problems), Rule.STATUS, "doctor does not report the failed migration")
        fixes = {problem["fix"] for problem in problems if " --data" in problem["fix"]}
        require(fixes or not model.failure.has_way_back, Rule.ADVICE, "doctor does not offer the way back")
        for fix in fixes:
            require(f"'{fix}'" in status["maintenance_advice"], Rule.ADVICE, f"only doctor advises '{fix}'")
    elif model.failure is None:
        critical = [problem for problem in problems if problem["severity"] == "critical"]
        require(not critical, Rule.STATUS, f"all is as it was asked for, but doctor reports {critical}")
