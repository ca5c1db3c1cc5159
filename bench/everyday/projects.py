"""The Compose projects that the everyday commands work on."""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum
from typing import Any

from tests.real.network.images import MUSL

#: Seconds that the build of a slow image takes.
BUILD_S = 5
#: Every project has this service, which needs no other.
BASE = "store"
#: The paths of a site's pages, by what they need.
PAGES = {"the site alone": "/cgi-bin/alone", "all dependencies": "/"}
#: A web server whose front page asks its upstream each time, and fails if that does.
_PROXY = """\
mkdir -p /www/cgi-bin
cat > /www/cgi-bin/index.cgi <<END
#!/bin/sh
probe get {upstream} 80 > /dev/null || printf 'Status: 502 Bad Gateway\\r\\n'
exec /www/cgi-bin/alone
END
cat > /www/cgi-bin/alone <<END
#!/bin/sh
printf 'Content-Length: 4\\r\\n\\r\\npage'
END
chmod +x /www/cgi-bin/*
exec httpd -f -h /www
"""

type Service = dict[str, Any]


class Builder(StrEnum):
    """What the workstation builds with.  Docker chooses BuildKit if it finds the buildx plugin."""

    CLASSIC = "classic builder"
    BUILDKIT = "BuildKit"


@dataclass(frozen=True, slots=True)
class Project:
    """Services that all change with the project's edition."""

    name: str
    services: dict[str, Service]
    #: The service that visitors reach.
    front: str = ""
    #: The last line of the Dockerfile.
    build_step: str = ""
    builder: Builder = Builder.CLASSIC

    def services_of(self, edition: int) -> dict[str, Service]:
        """Return the services with the variable that they share."""
        return {name: keys | {"environment": {"EDITION": str(edition)}} for name, keys in self.services.items()}

    def dockerfile(self, edition: int) -> str:
        """Return a Dockerfile whose last step is not cached for a new edition or another service."""
        return f"FROM {MUSL}\nARG SERVICE\nENV BUILT={self.name}-{edition}-$SERVICE\n{self.build_step}\n"


def _server() -> Service:
    return {"image": MUSL, "restart": "always", "command": ["probe", "serve", "80"]}


def _proxy(upstream: str, condition: str = "service_started") -> Service:
    script = _PROXY.format(upstream=upstream)
    keys = {"command": ["sh", "-c", script], "init": True, "depends_on": {upstream: {"condition": condition}}}
    return _server() | keys


def _built(name: str, service: Service) -> Service:
    keys = {key: value for key, value in service.items() if key != "image"}
    return keys | {"build": {"context": ".", "args": {"SERVICE": name}}}


def chain() -> Project:
    """Return four services without health checks, each of which depends on the one before."""
    services = {BASE: _server(), "api": _proxy(BASE), "web": _proxy("api"), "proxy": _proxy("web")}
    return Project("chain", services, front="proxy")


def shop(size: int) -> Project:
    """Return a store with a health check, and a site and workers that wait for it."""
    store = _server() | {"healthcheck": {"test": ["CMD", "true"], "interval": "5s"}}
    workers = {f"worker{number}": _proxy(BASE, "service_healthy") for number in range(size - 2)}
    return Project(f"shop{size}", {BASE: store, "site": _proxy(BASE, "service_healthy"), **workers}, front="site")


def shop_with_build(size: int, builder: Builder) -> Project:
    """Return the same, with a site whose image is built."""
    plain = shop(size)
    services = plain.services | {"site": _built("site", plain.services["site"])}
    return Project(plain.name, services, plain.front, builder=builder)


def slow_images(count: int, builder: Builder) -> Project:
    """Return independent services whose builds mostly wait."""
    services = {f"image{number}": _built(f"image{number}", _server()) for number in range(count)}
    return Project("images", services, build_step=f"RUN sleep {BUILD_S}", builder=builder)
