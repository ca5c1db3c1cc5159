"""Keys of [Service] that only systemd implements, on machines where it runs the units.

The built-in supervisor ignores the keys that only confine a unit or account for it.  It refuses a unit that would run
as another user, or lack files, without its keys.
"""

from __future__ import annotations

from collections.abc import Iterable

import msgspec

from .syntax import FALSE

#: Keys that confine a service, or that set priorities, accounting and logs.
OPTIONAL = frozenset(
    (
        "PrivateTmp PrivateDevices PrivateNetwork PrivateIPC PrivateUsers PrivateMounts ProtectSystem ProtectHome "
        "ProtectKernelTunables ProtectKernelModules ProtectKernelLogs ProtectControlGroups ProtectClock "
        "ProtectHostname ProtectProc ProcSubset ReadWritePaths ReadOnlyPaths InaccessiblePaths ExecPaths NoExecPaths "
        "CapabilityBoundingSet AmbientCapabilities SystemCallFilter SystemCallErrorNumber SystemCallArchitectures "
        "SystemCallLog RestrictAddressFamilies RestrictFileSystems RestrictNamespaces RestrictNetworkInterfaces "
        "RestrictRealtime RestrictSUIDSGID LockPersonality MemoryDenyWriteExecute SecureBits KeyringMode RemoveIPC "
        "IPAddressAllow IPAddressDeny DevicePolicy DeviceAllow "
        "CPUSchedulingPolicy CPUSchedulingPriority CPUSchedulingResetOnFork CPUAffinity NUMAPolicy NUMAMask "
        "IOSchedulingClass IOSchedulingPriority TimerSlackNSec CoredumpFilter "
        "IOWeight StartupIOWeight IODeviceWeight IOReadBandwidthMax IOWriteBandwidthMax IOReadIOPSMax IOWriteIOPSMax "
        "MemoryMin MemoryLow AllowedCPUs AllowedMemoryNodes CPUQuotaPeriodSec "
        "CPUAccounting MemoryAccounting IOAccounting TasksAccounting IPAccounting "
        "SyslogIdentifier SyslogFacility SyslogLevel SyslogLevelPrefix LogLevelMax LogRateLimitIntervalSec "
        "LogRateLimitBurst StandardInput StandardInputText StandardInputData Delegate OOMPolicy"
    ).split()
)
#: Keys that must not be ignored: the service would have other privileges, or other files.
NEEDED = frozenset(
    (
        "DynamicUser LoadCredential LoadCredentialEncrypted SetCredential SetCredentialEncrypted "
        "RootDirectory RootImage TemporaryFileSystem BindPaths BindReadOnlyPaths MountAPIVFS "
        "NetworkNamespacePath IPCNamespacePath Personality SELinuxContext AppArmorProfile SmackProcessLabel"
    ).split()
)
KEYS = OPTIONAL | NEEDED
#: Keys that are switched off with ``no``, not with an empty value.
_SWITCHES = frozenset(("DynamicUser", "MountAPIVFS"))
#: Keys that give a service a private resource, which all its commands share while it runs.
SHARED = frozenset(("PrivateTmp", "PrivateNetwork", "PrivateIPC", "DynamicUser"))


def needs_systemd(keys: Iterable[tuple[str, str]]) -> str:
    """One of these keys that the built-in supervisor must not ignore; empty if there is none."""
    found: dict[str, bool] = {}
    for key, value in keys:
        if key in _SWITCHES:
            found[key] = value.lower() not in FALSE
        elif key in NEEDED:
            found[key] = bool(value)
    return next((key for key, is_set in found.items() if is_set), "")


class Native(msgspec.Struct, frozen=True):
    """The settings of a unit that only systemd needs."""

    description: str = ""
    #: keys of :data:`KEYS` with their values, in the order of the file, with specifiers replaced
    keys: tuple[tuple[str, str], ...] = ()
    #: exit statuses and signals that count as a success
    success: tuple[str, ...] = ()
    #: the command is not confined (``+`` before it)
    privileged: bool = False
    #: the command becomes a daemon (Type=forking), and how its main process is found
    forks: bool = False
    pid_file: str = ""
    guess_main: bool = True
    #: how long systemd waits for the main process, for ``systemctl stop`` and at shutdown
    timeout_stop_sec: float = 90.0

    @property
    def shares(self) -> bool:
        """Whether the unit's commands share a resource that is removed when the last of them exits."""
        return any(key in SHARED for key, _ in self.keys)
