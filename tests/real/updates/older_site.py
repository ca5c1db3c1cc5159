"""One machine with Docker, whose host and commands are of an earlier release until the test upgrades them."""

from __future__ import annotations

import os
import signal
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from argosy_core.rules.version import VERSION

from ...previous import install_previous, version_of
from ...waiting import PATIENCE_S, wait_until
from ..network.site import ENGINE, Site, founded


class OlderSite(Site):
    """While ``patch`` lasts, the earlier release is in ``PYTHONPATH``."""

    def __init__(self, folder: Path, patch: pytest.MonkeyPatch) -> None:
        super().__init__(folder, 1, ENGINE)
        self._patch = patch

    def on_machine(self, number: int, *words: str) -> list[str]:
        """Leave out an option that 0.1.0 lacks. The machine has no systemd, so it changes nothing."""
        return super().on_machine(number, *(word for word in words if word not in ("--supervisor", "built-in")))

    def upgrade(self) -> None:
        """Stop the host, and start it in this version."""
        os.kill(self.pid(1), signal.SIGTERM)
        self.running[1].wait(PATIENCE_S)
        self._patch.undo()
        self.start(1)
        self.await_version(VERSION)

    def await_version(self, version: str) -> None:
        def states() -> list[tuple[str, str]]:
            return [(row["version"], row["state"]) for row in self.rows("machine", "list")]

        wait_until(f"a ready host of {version}", lambda: states() == [(version, "ready")])


@contextmanager
def older_site(folder: Path, commit: str) -> Iterator[OlderSite]:
    """Yield a site that this commit has founded."""
    source = install_previous(folder / "source", commit)
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("PYTHONPATH", str(source))
        with founded(OlderSite(folder, patch), 1) as site:
            site.await_version(version_of(source))
            yield site
