"""The file of the global unit that runs HAProxy."""

from __future__ import annotations

from collections.abc import Sequence

CONFIG = "haproxy.cfg"
MASTER_SOCKET = "master.sock"
#: The variable in which the unit gets the directory with HAProxy's files.
DIRECTORY_VARIABLE = "ARGOSY_INGRESS_DIRECTORY"
PROGRAM = "haproxy"
_START = f"""\
Type=notify
ExecStart={PROGRAM} -Ws -C ${{{DIRECTORY_VARIABLE}}} -f {CONFIG} -S unix@{MASTER_SOCKET},mode,600"""
_SETTINGS = """\
# The start waits until HAProxy is installed and its ports are free.
TimeoutStartSec=infinity
# SIGUSR1 lets open requests finish.
KillSignal=SIGUSR1
KillMode=mixed
TimeoutStopSec=10s
LimitNOFILE=131072
UMask=0077
# The master opens the ports and reads the keys; the workers, which face the network, give up all rights.
NoNewPrivileges=yes
CapabilityBoundingSet=CAP_NET_BIND_SERVICE CAP_SETUID CAP_SETGID CAP_SYS_CHROOT CAP_CHOWN CAP_FOWNER CAP_KILL
ProtectSystem=full
ProtectHome=yes
ProtectKernelTunables=yes"""


def unit_file(machine_metadata: Sequence[str]) -> str:
    """The file; ``machine_metadata``: checked ``KEY=VALUE`` pairs that limit the unit to some machines."""
    return global_unit("Argosy ingress (HAProxy)", _START, _SETTINGS, machine_metadata)


def global_unit(description: str, start: str, settings: str, machine_metadata: Sequence[str]) -> str:
    """The file of a program that every ingress runs; ``start`` and ``settings`` are its own lines of [Service]."""
    limits = "".join(f"MachineMetadata={pair}\n" for pair in machine_metadata)
    return f"""\
# Written by 'argosy ingress enable'.
[Unit]
Description={description}
StartLimitIntervalSec=0

[Service]
{start}
Restart=always
RestartSec=100ms
RestartSteps=5
RestartMaxDelaySec=10s
{settings}
ProtectKernelModules=yes
ProtectControlGroups=yes

[X-Fleet]
Global=true
{limits}
[X-Argosy]
OnPartition=keep
Priority=100
"""
