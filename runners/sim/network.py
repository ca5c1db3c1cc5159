"""A machine's network for the simulator: it records what it is asked to do, and moves no packets."""

from __future__ import annotations

from collections.abc import Sequence

from fleet.network.port import Done, MachineNetwork, NetworkError, NetworkState


class SimNetwork(MachineNetwork):
    """Answers at once.  While ``failure`` is set, every change fails with that text."""

    def __init__(self) -> None:
        self.state = NetworkState()
        self.failure = ""
        #: the scripts that were applied to each table since it was last lost
        self.scripts: dict[str, list[str]] = {}
        self.commands: list[tuple[str, ...]] = []

    def nft(self, table: str, script: str, done: Done) -> None:
        scripts = self.scripts.setdefault(table, [])
        if not self._fails(done):
            scripts.append(script)
            done("", None)

    def run(self, argv: Sequence[str], done: Done, stdin: str = "") -> None:
        if not self._fails(done):
            self.commands.append(tuple(argv))
            done("", None)

    def flush(self) -> None:
        """Lose all tables, as by ``nft flush ruleset``."""
        self.scripts = {table: [] for table in self.scripts}

    def _fails(self, done: Done) -> bool:
        if self.failure:
            done(None, NetworkError(self.failure))
        return bool(self.failure)
