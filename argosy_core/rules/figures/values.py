"""What is measured of a machine and of a unit at one moment.  None stands for what was not seen."""

from __future__ import annotations

from typing import Annotated

from msgspec import Meta, Struct

#: Seconds between two samples.
SAMPLE_S = 5.0
#: The most disks that are measured on one machine.
DISKS_MAX = 16
#: Characters of a mount point; the rest is cut.
PATH_CHARS_MAX = 200

# Agents send these values, so the bounds are checked on arrival; they also exclude NaN and infinity.
Amount = Annotated[float, Meta(ge=0, le=2**60)]
Bytes = Annotated[int, Meta(ge=0, le=2**60)]


class UnitFigures(Struct, frozen=True, array_like=True, gc=False):
    """The usage of a unit; rates are averages since the previous sample."""

    cpu: Amount | None = None  # processors
    memory_bytes: Bytes | None = None
    memory_limit_bytes: Bytes | None = None
    network_in_bytes_per_s: Amount | None = None
    network_out_bytes_per_s: Amount | None = None


class RequestFigures(Struct, frozen=True):
    """The HTTP requests of an application in some period. The times are estimates, and None without responses."""

    requests_per_s: float
    errors_per_s: float  # answered with 5xx, by the application or by the ingress
    median_s: float | None
    p95_s: float | None


class Disk(Struct, frozen=True):
    """A file system that a machine depends on."""

    path: Annotated[str, Meta(max_length=PATH_CHARS_MAX)]  # its mount point
    #: data, log, volumes, engine, root
    uses: Annotated[tuple[Annotated[str, Meta(max_length=16)], ...], Meta(max_length=8)]
    size_bytes: Bytes
    free_bytes: Bytes  # without the blocks that are reserved for root
    used: Annotated[float, Meta(ge=0, le=1)]  # the share of its space or of its inodes, whichever is higher


class MachineFigures(Struct, frozen=True):
    """The usage of a machine."""

    time: Amount = 0.0  # Unix time of the sample, by the machine's clock
    cpu: Amount | None = None  # busy processors
    cpus: Amount | None = None
    memory_bytes: Bytes | None = None  # what is not available to new processes
    memory_total_bytes: Bytes | None = None
    load: Amount | None = None  # the average of one minute
    disks: Annotated[tuple[Disk, ...], Meta(max_length=DISKS_MAX)] = ()

    @property
    def disk_free_bytes(self) -> int | None:
        """The free space of the data directory."""
        return next((disk.free_bytes for disk in self.disks if "data" in disk.uses), None)

    @property
    def disk_used(self) -> float | None:
        """The used share of the fullest disk."""
        return max((disk.used for disk in self.disks), default=None)
