"""The global units that run Ceph's daemons, and the metadata that places them."""

from __future__ import annotations

from enum import StrEnum

#: A machine's metadata, which only the leader sets: every member has a disk, and some also a monitor.
ROLE_KEY = "argosy.storage"
DISK_ROLE = "disk"
MONITOR_ROLE = "monitor"
#: The variables in which a unit gets its configuration file and the name of its daemon.
CONFIG_VARIABLE = "ARGOSY_STORAGE_CONFIG"
NAME_VARIABLE = "ARGOSY_STORAGE_NAME"


class Daemon(StrEnum):
    """A kind of server, as Ceph calls it; in the order in which a machine stops them."""

    METADATA = "mds"
    DISK = "osd"
    MONITOR = "mon"

    @property
    def unit(self) -> str:
        """The unit that runs it."""
        return f"argosy-storage-{self}.service"


#: The daemons by their units.  These stay on a machine that is drained or lost.
STORAGE_UNITS = {daemon.unit: daemon for daemon in Daemon}
#: Memory that the scheduler keeps free for the daemons, their code and the clients.  It is no limit.
_RESERVED = {Daemon.METADATA: "128M", Daemon.DISK: "512M", Daemon.MONITOR: "128M"}


def unit_file(daemon: Daemon) -> str:
    """The file of a daemon's unit.  It asks for no mount namespace, which could keep a volume mounted."""
    roles = (DISK_ROLE, MONITOR_ROLE) if daemon is Daemon.DISK else (MONITOR_ROLE,)
    machines = "".join(f"MachineMetadata={ROLE_KEY}={role}\n" for role in roles)
    linger = "# At a shutdown, it first records that this machine's disk has stopped.\nExecStop=sleep 0.5\n"
    return f"""\
# Written by 'argosy storage enable'.
[Unit]
Description=Argosy storage (ceph-{daemon})
StartLimitIntervalSec=0

[Service]
Type=exec
# Debian 13's OSD finds the code for block volumes by a relative path.
WorkingDirectory=/
ExecStart=ceph-{daemon} -f -c ${{{CONFIG_VARIABLE}}} -i ${{{NAME_VARIABLE}}}
{linger if daemon is Daemon.MONITOR else ""}Restart=always
RestartSec=200ms
RestartSteps=5
RestartMaxDelaySec=10s
# The start waits for the private network, and the first one for the monitors.
TimeoutStartSec=infinity
TimeoutStopSec=10s
LimitNOFILE=16384
OOMScoreAdjust=-900
UMask=0077
NoNewPrivileges=yes
CapabilityBoundingSet=CAP_SYS_NICE

[X-Fleet]
Global=true
{machines}
[X-Argosy]
OnPartition=keep
Priority=100
Memory={_RESERVED[daemon]}
"""
