"""The port that pauses units while snapshots are taken."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Protocol


class Pauses(Protocol):
    """Both methods block, and raise ``VolumeError``."""

    def begin(self, pause: str, units: Sequence[str], seconds: float) -> None:
        """Stop the processes of units until :meth:`end`, but for no longer than ``seconds`` or this process lasts."""

    def end(self, pause: str) -> None:
        """Let them go on; raises an error if they have done so already."""
