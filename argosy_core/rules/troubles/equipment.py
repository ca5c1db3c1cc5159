"""The ``machine add`` commands that advice prints, with what the applications need of a machine.  Pure."""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from .trouble import argosy

#: What a provider's firewall must allow before a machine can join.
OPEN_PORTS = "Open TCP port 7001 and UDP port 7002 between the servers"
#: The placeholder for the ssh destination of a new machine.
NEW_MACHINE = "USER@HOST"
#: The same for a member, whose name follows.  A name or private address may lead ssh to an unrelated computer.
MEMBER = "USER@HOST_OF_"
#: The most members that one command names.
_MEMBERS_MAX = 9


class Equipment(NamedTuple):
    """What a machine needs besides Argosy."""

    docker: bool = False
    storage: bool = False

    def add_machines(self, count: int = 1) -> str:
        """Return the command that adds new machines with this equipment."""
        if count <= 1:
            return self._command([NEW_MACHINE])
        return self._command(f"{NEW_MACHINE}{number}" for number in range(1, count + 1))

    def install_on(self, names: Iterable[str]) -> str:
        """Return the command that installs this equipment on machines that have joined already."""
        return self._command(MEMBER + name for name in sorted(names)[:_MEMBERS_MAX])

    def _command(self, destinations: Iterable[str]) -> str:
        options = [
            option for option, is_needed in (("--docker", self.docker), ("--storage", self.storage)) if is_needed
        ]
        return argosy("machine", "add", *options, *destinations)


NO_EQUIPMENT = Equipment()
