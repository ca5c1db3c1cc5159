"""Steps in which applications are released, rest, hang, or turn unhealthy."""

from __future__ import annotations

from ....apps.shop import exit_with
from ... import project
from ...rules import Rule, require
from ...steps.base import flags
from ..admin import Admin
from ..model import OFFICE, QUEUE, SHOP, STAGING, PoolModel
from ..projects import AILS, SERVICES, URLS
from ..site import PoolSite
from .base import ApplicationStep, PoolStep
from .machines import require_brief_outages

#: Virtual seconds after which an outage has raised its alarm.
_ALARMED_S = 55
#: Virtual seconds for which a container that a release has replaced may still run.
_STOPPING_S = 15


class Release(ApplicationStep, frozen=True):
    """Deploys a new image to a web server, which notifies nobody, and restarts nothing else."""

    APPLICATIONS = (SHOP, STAGING, OFFICE)
    WORK = "release"
    MEETS_FAULTS = True
    WEIGHT = 2
    CHOICES = {"maintenance": (False, True)}

    maintenance: bool = False

    @classmethod
    def applies(cls, model: PoolModel) -> bool:
        return "unnamed volume" not in model.pool.traits  # The simulator does not carry its data into a named one.

    def take(self, user: Admin) -> None:
        containers = user.site.containers
        starts = containers.starts.copy()
        user.model.version += 1
        user.model.behind_page = self.application if self.maintenance else ""
        user.insist(*user.prepare_release(self.application), *flags(maintenance=self.maintenance))
        user.model.behind_page = ""
        user.settle()

        def wrong_images() -> str:
            images = {container.image.partition("@")[0] for container in containers.of(self.application, "web")}
            return "" if images == {project.image_of(user.model.version)} else f"{images} run"

        user.wait(wrong_images, Rule.SERVICES, _STOPPING_S)
        restarted = set(containers.starts - starts)
        require(restarted == {self.application} or user.has_problem, Rule.NEIGHBOUR, f"{restarted} were restarted")
        require_brief_outages(user)


class FailRelease(ApplicationStep, frozen=True):
    """Deploys a web server whose health check never passes. The release fails, and the previous one serves."""

    APPLICATIONS = (OFFICE,)
    WORK = "failed release"
    MEETS_FAULTS = True
    WEIGHT = 0.6

    @classmethod
    def applies(cls, model: PoolModel) -> bool:
        return Release.applies(model)

    def take(self, user: Admin) -> None:
        user.has_problem = True
        user.model.version += 1
        outcome = user.enter(*user.prepare_release(self.application, AILS))
        require(outcome.status, Rule.STATUS, "a release that never became healthy has succeeded")
        user.counts["failed"] += 1
        # The command does not wait until the failed version, which gets no requests, has stopped.
        user.wait(lambda: "; ".join(f"{unit} still runs the failed version" for unit in self._ailing(user.site)))

    def _ailing(self, site: PoolSite) -> list[str]:
        containers = site.containers.running(self.application)
        return [found.unit for found in containers if AILS in found.image and found.machine not in site.impaired]


class HangJob(ApplicationStep, frozen=True):
    """Deploys a migration that never ends, in a window. After 15 minutes an alarm names it, and it still runs."""

    APPLICATIONS = (SHOP, STAGING)

    def take(self, user: Admin) -> None:
        application = self.application
        containers = user.site.containers
        user.model.version += 1
        containers.jobs_hang = True
        user.insist(*user.prepare_release(application), "--maintenance", "--no-block")
        user.wait(lambda: "" if containers.of(application, "migrate") else "the migration has not begun")
        jobs = containers.of(application, "migrate")
        require(not containers.of(application, "web"), Rule.WINDOW, "the web server runs beside the migration")
        user.skip(minutes=15)
        user.await_alarm("migrate")
        require(containers.of(application, "migrate") == jobs, Rule.SERVICES, "the migration was killed")
        user.note("the migration ends")
        for job in jobs:
            shim = containers.shim_of(job)
            exit_with(0, shim, shim.main)
        containers.jobs_hang = False


class Sicken(ApplicationStep, frozen=True):
    """Lets a service fail its health check, until it is healed or somebody is told."""

    APPLICATIONS = (SHOP, STAGING, QUEUE)
    WEIGHT = 1.5
    CHOICES = {"is_chronic": (False, True)}

    is_chronic: bool = False  # a new container fails too

    def take(self, user: Admin) -> None:
        application = self.application
        containers = user.site.containers
        service = SERVICES[application][-1]
        user.note(f"{service} of {application} turns unhealthy")
        user.has_problem = True
        if self.is_chronic:
            containers.sick.add((application, service))
        for container in containers.of(application, service):
            containers.report_health(container, is_healthy=False)
        if service == "web" and user.pool.heals and not self.is_chronic:
            return
        user.await_alarm(application)
        containers.sick.clear()
        user.insist("app", "restart", application, service)


class Rest(ApplicationStep, frozen=True):
    """Stops an application, or puts it into maintenance, for longer than any excuse lasts. Nobody is notified."""

    WEIGHT = 0.7
    CHOICES = {"maintenance": (False, True)}

    maintenance: bool = False

    def take(self, user: Admin) -> None:
        application = self.application
        has_window = self.maintenance and application in URLS
        user.model.resting.add(application)
        user.insist("app", *(("maintenance", "on") if has_window else ("stop",)), application)
        user.skip(minutes=20)
        user.site.world.run(_ALARMED_S)
        user.insist("app", *(("maintenance", "off") if has_window else ("start",)), application)
        user.model.resting.clear()


class DisableIngress(PoolStep, frozen=True):
    """Takes all sites down. The command names them, and the doctor knows the way back."""

    COMMANDS = ("ingress disable", "ingress enable")
    WEIGHT = 0.4

    def take(self, user: Admin) -> None:
        user.has_problem = True
        outcome = user.insist("ingress", "disable")
        require(URLS[SHOP] in outcome.output, Rule.TELLING, "the sites that go down are not named")
        user.site.world.run(5)
        fixes = [problem.fix for problem in user.problems() if "ingress enable" in problem.fix]
        require(fixes, Rule.ADVICE, "doctor does not advise enabling the ingress")
        user.follow(fixes[0])
