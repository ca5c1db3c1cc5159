"""Small web servers without health checks on one machine, and a registry whose tags can be moved."""

from __future__ import annotations

import io
import json
import tarfile
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from argosy.cli.demo.lab.network import in_network

from ..engine import BUSYBOX
from ..network.site import Site
from ..registry import Layer, Registry
from .data.backups import site_with
from .project import RELEASE_S, Project

SERVE = "exec busybox httpd -f -p 8080 -h /app"
PAGE = r"printf 'Content-Type: text/plain\r\n\r\nwelcome\n'"
#: It works on an empty volume, and fails for a user without an address.
STRICT_PAGE = rf"busybox grep -qsv @ /data/users && printf 'Status: 500 Internal Server Error\r\n'; {PAGE}"
_WITH_DATA = "services: {web: {volumes: ['data:/data']}}\nvolumes: {data: }\n"


def _layer(files: dict[str, bytes]) -> Layer:
    data = io.BytesIO()
    with tarfile.open(fileobj=data, mode="w") as tar:
        for name, content in files.items():
            member = tarfile.TarInfo(name)
            member.size, member.mode = len(content), 0o755
            tar.addfile(member, io.BytesIO(content))
    return Layer(data.getvalue())


class WebApp:
    """A deployed application with a route.  Each image has its own number in ``/version``."""

    def __init__(self, site: Site, registry: Registry, name: str, has_data: bool = False) -> None:
        self.registry = registry
        self.version = 0
        self.project = Project(site, "unchecked", name, REGISTRY=registry.host, APP=name)
        self._base = _layer({"bin/busybox": BUSYBOX.read_bytes()})
        self.publish()
        if has_data:
            (self.project.folder / "compose.override.yaml").write_text(_WITH_DATA)
        self.project.deploy("--route", f"web={name}.test,port=8080,tls=none")
        if has_data:
            self._execute("sh", "-c", "printf 'ann@example.com\\nbob\\n' > /data/users")
            self.project.run(0, "backup", str(site.folder / f"{name}-repository"))

    def publish(self, start: str = SERVE, page: str = PAGE) -> None:
        """Move the application's tag to an image with these two scripts."""
        self.version += 1
        files = {"app/start": start, "app/cgi-bin/index.cgi": f"#!/bin/busybox sh\n{page}\n", "version": self.version}
        layer = _layer({name: str(text).encode() for name, text in files.items()})
        settings = {"Env": ["PATH=/bin"], "Cmd": ["busybox", "sh", "/app/start"]}
        self.registry.publish(f"{self.project.name}:stable", [self._base, layer], settings)

    def update(self) -> dict[str, Any]:
        """The run of ``app update --compare``."""
        output, errors = self.project.start("update", "--compare", "--json").communicate(timeout=2 * RELEASE_S)
        assert output, errors
        return dict(json.loads(output))

    def live_version(self) -> int:
        return int(self._execute("cat", "/version").split()[-1])

    def _execute(self, *command: str) -> str:
        return self.project.run(0, "exec", "web", "--", "busybox", *command)


@contextmanager
def site_with_registry(folder: Path, has_ingress: bool = False) -> Iterator[tuple[Site, Registry]]:
    """A cluster of one machine, with a registry on that machine's loopback address."""
    with site_with(folder, agents=0) as site:
        if has_ingress:
            site.ok("--timeout", "150", "ingress", "enable")
        with in_network(site[1].process):
            registry = Registry()
        with registry:
            threading.Thread(target=registry.serve_forever, daemon=True).start()
            try:
                yield site, registry
            finally:
                registry.shutdown()
