"""The memory that a machine and its services use, in the coarse steps that placement works with."""

from __future__ import annotations

from msgspec import Struct

from .values import Bytes


class MemoryUse(Struct, frozen=True):
    """The memory in use on one machine, without the cache that the kernel can reclaim."""

    #: The use of each unit. For the instances of a template, it has their average under the template's name.
    services: dict[str, Bytes] = {}
    #: The use of everything else, such as the operating system, the container engine and Argosy.
    system: Bytes = 0
