"""A machine of a test: that of the demo, with a choice of engines, which have the tests' images."""

from __future__ import annotations

from contextlib import closing

from argosy.cli.demo.lab import machine as lab
from argosy.cli.demo.lab.machine import child_of

from ... import restic
from ..engine import SEARCH_PATH
from . import current_engine, images

__all__ = ["CONTAINERD", "CURRENT", "INSTALLED", "Machine", "child_of"]

#: The engines to choose from: that of the installed package, and that of Debian unstable.
INSTALLED, CURRENT = "installed", "current"
#: The second with the containerd image store, which is the default since Docker 29.
CONTAINERD = "containerd"


class Machine(lab.Machine):
    """All of its processes end when its power is cut, or when the test's process ends."""

    def power_on(self) -> None:
        super().power_on()
        self.ok("sh", "-c", restic.mount_command())

    def start_engine(self, engine: str = INSTALLED) -> None:
        """Start Docker, and import the images."""
        path = SEARCH_PATH if engine == INSTALLED else f"{current_engine.search_path()}:{SEARCH_PATH}"
        self.start_docker(path, '{"features": {"containerd-snapshotter": true}}' if engine == CONTAINERD else "{}")
        with closing(self.engine()) as client:
            for image in images.COMPILERS:
                if not client.images(image):
                    repository, _, tag = image.rpartition(":")
                    client.import_image_from_data(images.archive(image), repository=repository, tag=tag)
