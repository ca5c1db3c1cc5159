"""Which machines' engines have the image of a service. The leader writes this, and the next leader ranks by it.

The holders are in the store, because the lost machine may be the leader.
"""

from __future__ import annotations

from ..records import Record

HOLDERS = b"/_argosy/image-holders/"  # ImageHolders by the image's name in unit files
#: The most machines that a record lists, apart from those that a drain is waiting for.
HOLDERS_MAX = 32


class ImageHolders(Record, frozen=True, omit_defaults=True):
    """What is known about one image. Machines are named by their ids."""

    #: The machines that had it when they were last asked.
    machines: tuple[str, ...] = ()
    #: Those of them that have it only for a failover, and remove it when their disk is short of space.
    spares: tuple[str, ...] = ()
    #: Why the last pull has failed, by machine.
    refused: dict[str, str] = {}
    #: Why a machine is no spare, although it could pull the image for a unit of its own.
    passed_over: dict[str, str] = {}
    #: The machines that are about to take over a unit, and may therefore read the login of the image's registry.
    receivers: tuple[str, ...] = ()

    @property
    def is_widespread(self) -> bool:
        """Whether more machines may have the image than are listed."""
        return len(self.machines) >= HOLDERS_MAX
