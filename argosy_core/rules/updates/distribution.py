"""The port through which a host reboots its machine, and installs its distribution's updates."""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterable, Sequence
from typing import NamedTuple, Protocol

from ..records import DistributionState
from ..records.way_back import WayBack

#: Packages whose upgrade restarts or replaces what runs containers and serves volumes.
_DISRUPTIVE = re.compile(r"docker\.io|docker-ce|moby-engine|(moby-)?containerd(\.io)?|ceph(-.+)?|rbd-.+|librados\d+")


def is_disruptive(packages: Iterable[str]) -> bool:
    """Whether a machine must be drained before these packages are upgraded, and rebooted afterwards."""
    return any(_DISRUPTIVE.fullmatch(name) for name in packages)


class Selection(NamedTuple):
    """What the next installation will change."""

    #: The new version of each package.
    versions: dict[str, str]
    way_back: WayBack


class Distribution(Protocol):
    """Methods other than :meth:`call` and :meth:`reboot` block, and raise ``OSError``."""

    def call[T](self, work: Callable[[], T], done: Callable[[T | None, BaseException | None], None]) -> None:
        """Run blocking work outside the actors, one piece at a time."""

    def reboot(self) -> None:
        """Begin an orderly reboot."""

    def state(self) -> DistributionState:
        """What the machine runs, and what the last search has found."""

    def manage(self, is_managed: bool) -> None:
        """Take the installation of updates over from the distribution's timer, or give it back."""

    def search(self) -> None:
        """Find and download the pending updates.  A source that fails does not hide those of the others."""

    def select(self, allowed: Collection[str] | None) -> Selection:
        """Limit the next installation to these versions, each as ``NAME VERSION``.  None selects all pending ones."""

    def install(self) -> None:
        """Install the selected updates.  This continues if the host process ends."""

    def rescan(self) -> None:
        """Let the next :meth:`state` look again for programs that run replaced files."""

    def restart(self, services: Sequence[str]) -> None:
        """Restart services of the machine.  This does not return if the host process is one of them."""
