"""Keys of [Service] that only systemd implements, on machines where it runs the units.

The built-in supervisor ignores the keys that only confine a unit or account for it.  It refuses a unit that would run
as another user, or lack files, without its keys.
"""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress

import msgspec

lazy from ..syntax import FALSE, boolean, nearest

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
        "LogRateLimitBurst StandardInput StandardInputText StandardInputData Delegate OOMPolicy "
        "ReadWriteDirectories ReadOnlyDirectories InaccessibleDirectories MountFlags PrivatePIDs BindLogSockets "
        "SocketBindAllow SocketBindDeny IPIngressFilterPath IPEgressFilterPath BPFProgram NFTSet "
        "StartupAllowedCPUs StartupAllowedMemoryNodes StartupCPUWeight CPUShares StartupCPUShares DisableControllers "
        "DefaultMemoryMin DefaultMemoryLow DefaultStartupMemoryLow StartupMemoryLow StartupMemoryHigh "
        "StartupMemoryMax StartupMemorySwapMax MemoryZSwapMax StartupMemoryZSwapMax MemoryZSwapWriteback MemoryKSM "
        "MemoryPressureWatch MemoryPressureThresholdSec ManagedOOMSwap ManagedOOMMemoryPressure "
        "ManagedOOMMemoryPressureLimit ManagedOOMMemoryPressureDurationSec ManagedOOMPreference "
        "IODeviceLatencyTargetSec BlockIOAccounting BlockIOWeight StartupBlockIOWeight BlockIODeviceWeight "
        "BlockIOReadBandwidth BlockIOWriteBandwidth CoredumpReceive LogFilterPatterns SetLoginEnvironment "
        "TTYPath TTYReset TTYVHangup TTYVTDisallocate TTYRows TTYColumns UtmpIdentifier UtmpMode"
    ).split()
)
#: Keys that must not be ignored: the service would have other privileges, or other files.
NEEDED = frozenset(
    (
        "DynamicUser LoadCredential LoadCredentialEncrypted SetCredential SetCredentialEncrypted "
        "RootDirectory RootImage TemporaryFileSystem BindPaths BindReadOnlyPaths MountAPIVFS "
        "NetworkNamespacePath IPCNamespacePath Personality SELinuxContext AppArmorProfile SmackProcessLabel "
        "ImportCredential RootImageOptions RootImagePolicy RootEphemeral RootHash RootHashSignature RootVerity "
        "MountImages MountImagePolicy ExtensionImages ExtensionImagePolicy ExtensionDirectories "
        "ExecSearchPath OpenFile PAMName"
    ).split()
)
KEYS = OPTIONAL | NEEDED
#: Keys that are switched off with ``no``, not with an empty value.
_SWITCHES = frozenset(("DynamicUser", "MountAPIVFS", "RootEphemeral"))
#: Keys that give a service a private resource, which all its commands share while it runs.
SHARED = frozenset(("PrivateTmp", "PrivateNetwork", "PrivateIPC", "DynamicUser"))
#: Keys whose values may be percentages; systemd replaces no specifiers in them.
PERCENTAGES = frozenset(
    key
    for key in OPTIONAL
    if "Memory" in key and key.endswith(("Min", "Low", "High", "Max", "Limit"))  # MemoryLow, StartupMemoryMax, ...
)
#: Keys that systemd 252 does not have, with the first version that does.
SINCE = {
    key: version
    for version, keys in {
        253: "LogFilterPatterns MemoryZSwapMax OpenFile",
        254: "DefaultStartupMemoryLow ExtensionImagePolicy ImportCredential MemoryKSM MemoryPressureThresholdSec "
        "MemoryPressureWatch MountImagePolicy RootEphemeral RootImagePolicy StartupMemoryHigh StartupMemoryLow "
        "StartupMemoryMax StartupMemorySwapMax StartupMemoryZSwapMax",
        255: "CoredumpReceive NFTSet SetLoginEnvironment",
        256: "MemoryZSwapWriteback",
        257: "BindLogSockets ManagedOOMMemoryPressureDurationSec PrivatePIDs",
    }.items()
    for key in keys.split()
}
#: Keys that take a boolean, with the words that they take besides.
_BOOLEANS = {
    **dict.fromkeys(
        (
            "PrivateDevices PrivateNetwork PrivateIPC PrivateMounts PrivatePIDs ProtectKernelTunables "
            "ProtectKernelModules ProtectKernelLogs ProtectClock ProtectHostname RestrictRealtime RestrictSUIDSGID "
            "LockPersonality MemoryDenyWriteExecute RemoveIPC DynamicUser MountAPIVFS RootEphemeral"
        ).split(),
        "",
    ),
    "PrivateTmp": "disconnected",
    "PrivateUsers": "self identity",
    "ProtectSystem": "full strict",
    "ProtectHome": "read-only tmpfs",
    "ProtectControlGroups": "private strict",
}
#: Keys that take one of some words.
_CHOICES = {
    "ProtectProc": "default noaccess invisible ptraceable",
    "ProcSubset": "all pid",
    "DevicePolicy": "auto closed strict",
    "KeyringMode": "inherit private shared",
    "OOMPolicy": "continue stop kill",
}


def check(key: str, value: str) -> None:
    """Refuse a misspelt switch with ``ValueError``: systemd would skip it, and leave the service unconfined."""
    listed = _BOOLEANS.get(key, _CHOICES.get(key))
    if listed is None or not value or value in listed.split():
        return
    accepted = listed.split()
    if key in _BOOLEANS:
        accepted = ["yes", "no", *accepted]
        with suppress(ValueError):
            boolean(value)
            return
    raise ValueError(f"{value!r} is not one of {', '.join(accepted)}{nearest(value, accepted)}")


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
    #: the command runs as root, and whether it is confined all the same (``!``, not ``+``)
    privileged: bool = False
    confined: bool = False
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
