"""The images of one block volume.  Each return to a snapshot adds one; snapshots stay in the image that took them.

The names alone say which images belong together, and in which order.  So whatever a frozen machine does later, on
behalf of a name that was current then, touches no image that has been made since.
"""

from __future__ import annotations

import errno

from kernel.ports.replicated import StorageError, Stored, lineage

from ..helper import Helper
from .programs import LONG_S, PROGRAM_S


class Lineage:
    """The images behind a volume's present name.  A shared volume has just that name."""

    def __init__(self, helper: Helper, volume: Stored) -> None:
        self._helper = helper
        self._volume = volume
        self._first, self._generation = lineage(volume.name)

    def all(self) -> list[str]:
        """Every image, also abandoned clones; each comes before the one that it was cloned from."""
        if self._volume.kind != "block":
            return [self._volume.name]
        found = self._helper.ask(list[str], "block", "names", self._first)
        return sorted((one for one in found if lineage(one)[0] == self._first), key=lineage, reverse=True)

    def former(self) -> list[str]:
        """The images that are no longer in use, and can never be again."""
        found = self.all() if self._generation else []
        return [one for one in found if lineage(one)[1] <= self._generation and one != self._volume.name]

    def holder_of(self, snapshot: str) -> str:
        """The image that has a snapshot; the present one if no other has it."""
        holders = (
            one for one in self.former() if snapshot in self._helper.ask(list[str], "block", "snapshot_names", one)
        )
        return next(holders, self._volume.name)

    def clone(self, snapshot: str, name: str) -> None:
        """Make the next image from a snapshot."""
        if self._volume.kind != "block" or lineage(name) != (self._first, self._generation + 1):
            raise StorageError(f"{name} cannot be its successor", errno.EINVAL)
        self._helper.do("block", "clone_for_good", self.holder_of(snapshot), snapshot, name, timeout_s=PROGRAM_S)

    def consolidate(self) -> None:
        """Former images shrink first, so that the copy has their room."""
        if former := self.former():
            self._retire(former)
            self._helper.do("block", "flatten", self._volume.name, timeout_s=LONG_S)
            self._retire(former)

    def _retire(self, images: list[str]) -> None:
        for image in images:
            self._helper.do("block", "retire", image, timeout_s=10 * PROGRAM_S)
