"""The Compose applications that simulated fleets run."""

from __future__ import annotations

import json
from typing import NamedTuple

import msgspec

from argosy.cli.apps.projects.folder import units_of
from argosy_core.rules.compose.source import Source
from argosy_core.rules.compose.translation import translate

#: The label of the machines that run an ingress.
EDGE = "edge"
#: The first of those machines.  The two before it are among those that lose power.
FIRST_INGRESS = 2
#: The most machines that run an ingress; in a smaller fleet every tenth does.
_INGRESSES_MAX = 10
#: The name that the containers of every application look up.
BACKEND = "db"
#: The replicated service, which has the route.
FRONTEND = "web"


class Application(NamedTuple):
    """A web service with a route, and one backend.  Both have a health check."""

    containers: int
    release: int = 1


def route_of(application: str) -> str:
    """Return the host name of an application's route."""
    return f"{application}.example.test"


def compose_file(name: str, application: Application) -> dict[str, object]:
    """Return the normalized Compose file of an application."""
    common = {
        "restart": "always",
        "healthcheck": {"test": ["CMD", "true"], "interval": "5s"},
        "networks": {"default": None},
    }
    web = {
        "image": "registry.test/web:1",
        "environment": {"RELEASE": str(application.release)},
        "deploy": {"replicas": application.containers - 1},
        "x-argosy": {"route": f"{route_of(name)},port=80"},
    }
    services = {FRONTEND: common | web, BACKEND: common | {"image": "registry.test/db:1"}}
    return {"name": name, "services": services, "networks": {"default": {"name": f"{name}_default"}}}


def deploy_arguments(name: str, application: Application) -> dict[str, object]:
    """What ``argosy app deploy`` sends for an application."""
    config = compose_file(name, application)
    units = units_of(translate(Source("compose.yaml", f"/srv/{name}", json.dumps(config).encode(), None), name))
    return {"name": name, "files": msgspec.to_builtins(units.files), "replicas": units.replicas}


class Size(NamedTuple):
    """The size of a fleet."""

    machines: int
    containers: int
    applications: int

    @property
    def ingresses(self) -> int:
        """The number of machines that run an ingress."""
        return max(1, min(_INGRESSES_MAX, self.machines // 10))

    def divided(self) -> dict[str, Application]:
        """Divide the containers evenly among the applications, and return those by name."""
        each, rest = divmod(self.containers, self.applications)
        return {f"app{n}": Application(each + 1 if n < rest else each) for n in range(self.applications)}
