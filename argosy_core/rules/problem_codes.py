"""The codes of the problems that a host reports of itself.

A machine's record stores each problem as ``code: explanation``.  Hosts of other versions read the code, so it never
changes; the explanation is for people.
"""

from __future__ import annotations

from enum import StrEnum


class ProblemCode(StrEnum):
    """The problems for which the cluster has a remedy of its own."""

    CERTIFICATE_NOT_RENEWED = "certificate not renewed"
    DISK_FAULT = "disk fault"
    DISK_FULL = "disk full"
    DISK_STALLED = "disk stalled"
    ENGINE_DOWN = "engine down"
    ENGINE_FIREWALL_UNSUPPORTED = "engine firewall unsupported"
    ENGINE_RULES_LOST = "engine rules lost"
    HOST_STALLED = "host stalled"
    INGRESS_OUTDATED = "ingress outdated"
    INGRESS_SILENT = "ingress silent"
    LINK_BROKEN = "link broken"
    OLD_MACHINE_RUNNING = "old machine running"
    REBOOT_WAITS = "reboot waits"
    STORAGE_UNREACHABLE = "storage unreachable"
    STORE_DAMAGED = "store damaged"
    STORE_FULL = "store full"
    SYSTEM_DAMAGED = "system damaged"
    TUNNEL_BROKEN = "tunnel broken"
    VERSION_REFUSED = "version refused"
    WATCH_REFUSED = "watch refused"
