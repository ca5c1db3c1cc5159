"""Steps that delete and rotate the secret of the shop's web server."""

from __future__ import annotations

from ...backups import ADDRESS
from ...rules import Rule, require
from ..admin import Admin
from ..model import SHOP
from ..projects import secret_of
from .applications import Release
from .base import FleetStep, PoolStep

_SECRET = secret_of(SHOP)


class DeleteSecret(FleetStep, frozen=True):
    """Deletes the secret by a slip. Its users are named and spared, somebody is told, and setting it repairs that."""

    COMMANDS = ("secret delete",)
    CHOICES = {"threat": ("", "healing", "rebalancing")}

    threat: str = ""  # what would stop the web server meanwhile

    def take(self, user: Admin) -> None:
        containers = user.site.containers
        servers = containers.of(SHOP, "web")
        outcome = user.insist("secret", "delete", _SECRET)
        require("web" in outcome.output, Rule.TELLING, "the service that needs the secret is not named")
        user.await_alarm(_SECRET)
        if self.threat == "healing":
            containers.report_health(servers[0], is_healthy=False)
        elif self.threat == "rebalancing":
            user.insist("cluster", "rebalance", "--apply", "--per-minute", "60")
        user.site.world.run(5)
        require(containers.of(SHOP, "web") == servers, Rule.SERVICES, "a service that cannot start was stopped")
        user.set_secret(SHOP)
        user.insist("app", "restart", SHOP, "web")
        _require_secret(user, user.model.secret)


class RotateSecret(PoolStep, frozen=True):
    """Sets a new value, which only the next release gets, even if an older backup is restored before that."""

    COMMANDS = ("secret rotate",)
    CHOICES = {"rotates_key": (False, True), "restores": (False, True)}

    rotates_key: bool = False  # with which all secrets are encrypted
    restores: bool = False

    def concerns(self, user: Admin) -> set[str]:
        return {SHOP}

    def take(self, user: Admin) -> None:
        model = user.model
        if self.restores:
            user.insist("app", "backup", SHOP, ADDRESS)
        model.secret += 1
        user.set_secret(SHOP)
        if self.rotates_key:
            user.insist("secret", "rotate")
        if self.restores:
            self._restore(user)
        else:
            user.insist("app", "restart", SHOP, "web")
        _require_secret(user, model.secret - 1)
        Release().take(user)
        _require_secret(user, model.secret)

    def _restore(self, user: Admin) -> None:
        site = user.site
        saved = [data for snapshot, data in site.backups.saved if snapshot.volume == f"{SHOP}.rows"]
        site.containers.restoring[SHOP] = saved[-1]
        user.insist("app", "restore", SHOP, ADDRESS)
        user.outlast_volume_work()
        require(not site.containers.restoring, Rule.DATA, "the database has not got the rows of the backup")


def _require_secret(user: Admin, number: int) -> None:
    user.settle()
    containers = user.site.containers
    for container in containers.of(SHOP, "web"):
        values = list(container.secrets)
        require(values == [str(number).encode()], Rule.SECRETS, f"{container.unit} has {values}, not {number}")
