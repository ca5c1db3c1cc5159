"""Where the legacy dialect ends: the keys and value forms that 0.2.0 refused.

A file with one of these is never read in that dialect, and is stored with the marker.  So these tables decide what
stored units mean, and which text an unchanged file gets.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence

from .. import unit_identity
from . import first_versions, syntax
from .container import devices, mounts
from .directives import files, ignored, native, values
from .ingress import route_options, routes
from .syntax import Setting

#: The keys that 0.3.0 refused too, and for others a test for the values that it refused.
_LATER_KEYS = """
    Choice CopySecret DeviceRequest DumpCommand DumpOf HealthStartInterval MovableVolumes OnVolumeLoss OneOff PostStart
    PreStop PreferSite PrivateKey RestartWith Sealed ServesWithout StartAfter StartRequires VolumeStorage
""".split()
_LATER_VALUES: dict[str, Callable[[str], object]] = {
    "AddDevice": lambda value: any(devices.CDI_NAME.fullmatch(word.strip("\"'")) for word in value.split()),
    "File": files.mount_of,
    "HealthOnFailure": lambda value: "heal" in value.lower(),
    "Keys": unit_identity.has_bare_keys,
    "MaxUnavailable": lambda value: value.endswith("%"),
    "Mount": mounts.has_subpath,
    "Volume": mounts.has_subpath,
}
#: The sections that it reads.
_SECTIONS = ("Unit", "Service", "Timer", "Container", "Install", "X-Fleet", "X-Argosy")
#: Keys whose values no version reads.
_IGNORED = {"Unit": ignored.UNIT, "Service": ignored.SERVICE, "Timer": ignored.TIMER, "Install": ignored.INSTALL}
#: Keys of services that it does not know.
_SERVICE_KEYS = {
    "Unit": """
        AssertACPower AssertCPUFeature AssertCPUPressure AssertCapability AssertControlGroupController
        AssertCredential AssertFirstBoot AssertIOPressure AssertKernelCommandLine AssertMemoryPressure
        AssertNeedsUpdate AssertOSRelease AssertPathIsEncrypted AssertSecurity AssertVirtualization BindTo CollectMode
        ConditionACPower ConditionCPUFeature ConditionCPUPressure ConditionCapability ConditionControlGroupController
        ConditionCredential ConditionFirmware ConditionFirstBoot ConditionIOPressure ConditionKernelCommandLine
        ConditionMemoryPressure ConditionNeedsUpdate ConditionOSRelease ConditionPathIsEncrypted ConditionSecurity
        ConditionVirtualization FailureActionExitStatus IgnoreOnSnapshot JobRunningTimeoutSec JobTimeoutAction
        JobTimeoutRebootArgument OnFailureIsolate PropagateReloadFrom PropagateReloadTo RebootArgument
        RequiresOverridable RequisiteOverridable SuccessActionExitStatus SurviveFinalKillSignal WantsMountsFor
    """.split(),
    "Service": """
        BPFProgram BindLogSockets BlockIOAccounting BlockIODeviceWeight BlockIOReadBandwidth BlockIOWeight
        BlockIOWriteBandwidth BusPolicy CPUShares Capabilities CoredumpReceive DefaultMemoryLow DefaultMemoryMin
        DefaultStartupMemoryLow DelegateSubgroup DisableControllers ExecSearchPath ExtensionDirectories
        ExtensionImagePolicy ExtensionImages FailureAction FileDescriptorStoreMax FileDescriptorStorePreserve
        IODeviceLatencyTargetSec IPEgressFilterPath IPIngressFilterPath IgnoreSIGPIPE ImportCredential
        InaccessibleDirectories LogExtraFields LogFilterPatterns LogNamespace ManagedOOMMemoryPressure
        ManagedOOMMemoryPressureDurationSec ManagedOOMMemoryPressureLimit ManagedOOMPreference ManagedOOMSwap
        MemoryKSM MemoryPressureThresholdSec MemoryPressureWatch MemoryZSwapMax MemoryZSwapWriteback MountFlags
        MountImagePolicy MountImages NFTSet NetClass NonBlocking OpenFile PAMName PermissionsStartOnly PrivatePIDs
        ReadOnlyDirectories ReadWriteDirectories RebootArgument RestartMode RootDirectoryStartOnly RootEphemeral
        RootHash RootHashSignature RootImageOptions RootImagePolicy RootVerity RuntimeRandomizedExtraSec
        SetLoginEnvironment SocketBindAllow SocketBindDeny Sockets StartLimitAction StartupAllowedCPUs
        StartupAllowedMemoryNodes StartupBlockIOWeight StartupCPUShares StartupCPUWeight StartupMemoryHigh
        StartupMemoryLow StartupMemoryMax StartupMemorySwapMax StartupMemoryZSwapMax SysVStartPriority TTYColumns
        TTYPath TTYReset TTYRows TTYVHangup TTYVTDisallocate TimeoutCleanSec USBFunctionDescriptors USBFunctionStrings
        UtmpIdentifier UtmpMode
    """.split(),
    "X-Argosy": "Application File FileVersion Reachable Route SecretVersion Service WithdrawDelay".split(),
}
#: The only keys that it knows in these sections of a timer.
_TIMER_KEYS = {
    "Unit": """
        Description Documentation DefaultDependencies Wants Requires Requisite BindsTo PartOf Upholds Conflicts Before
        After OnFailure OnSuccess
    """.split(),
    "Install": ["WantedBy", "RequiredBy", "Also", "Alias"],
}
#: A size with a fraction, with several parts, or in petabytes or exabytes.
_SIZE = r"\d\.|\d\s*[pePE]|[kmgtbKMGTB]\s*\d"
#: A time span that begins with a point, or has the micro sign.
_SPAN = r"(^|[\s:])\.\d|\N{MICRO SIGN}"
#: What it refuses in a value, by a pattern of the keys. Few commands need these, so they are compiled on first use.
_FORMS = {
    "Type": "dbus",
    "(X-Condition)?MachineOf|Unit": r"\.pod\b",
    "Memory(Max|Limit|High|SwapMax)?|ShmSize": f"{_SIZE}|[%‰‱]",
    "Limit(FSIZE|DATA|STACK|CORE|RSS|AS|MEMLOCK|MSGQUEUE)": _SIZE,
    "TasksMax": r"[%‰‱]|\d{10}",
    "CPUQuota": "[‰‱]",
    "CPUWeight": "idle",
    "|".join(native.PERCENTAGES): "(?<!%)%$",
    ".*Signal": "RTM(IN|AX)[+-]",
    ".*ExitStatus": rf"\b({'|'.join(values.SYSTEMD_STATUSES)})\b",
    "Standard(Output|Error)": r"^(tty|socket|fd|syslog\+)",
    "(Runtime|State|Cache|Logs|Configuration)Directory": r"""//|/["']?(\s|$)|(^|[\s/"'])\.(/|$|\s)""",
    "RuntimeDirectoryPreserve": "^(?!(no|yes|restart)$)",
    ".*(Sec|Interval|Timeout|Period|(Lost|Remove)After|Delay)|Limit(CPU|RTTIME)|Update": _SPAN,
}
#: Specifiers that it does not know.
_SPECIFIER = re.compile(r"(?<!%)(?:%%)*%[ABDJMWdoqw]")


def first(unit: str, settings: Sequence[Setting]) -> Setting | None:
    """The first assignment of a valid file that 0.2.0 refuses, if there is one."""
    last = {(setting.section, setting.key): setting for setting in settings}
    is_timer = unit.endswith(".timer")
    found = next((setting for setting in settings if _is_new(setting, is_timer)), first_since_0_4(settings))
    return found or (_persistent_without_calendar(last) if is_timer else _runtime_of_oneshot(last))


def first_since_0_4(settings: Sequence[Setting]) -> Setting | None:
    """The first assignment of a valid file that 0.3.0 refused, if there is one."""
    return next((one for one in settings if any(_is_later(*used) for used in first_versions.names_in(one))), None)


def _is_later(table: str, key: str, value: str) -> bool:
    if table == "Route=":
        return key in route_options.KEYS or (not key and value.startswith((routes.TCP, routes.TLS, "*")))
    is_later = key in _LATER_KEYS or (key in _LATER_VALUES and bool(_LATER_VALUES[key](value)))
    return is_later and table in ("X-Argosy", "Container", "Pod")


def _is_new(setting: Setting, is_timer: bool) -> bool:
    section = setting.section
    key = setting.key
    value = setting.value
    if section not in _SECTIONS or (key.startswith("X-") and section != "X-Fleet"):
        return False
    if is_timer:
        is_unknown = key not in _TIMER_KEYS[section] if section in _TIMER_KEYS else key == "DeferReactivation"
    else:
        is_unknown = key in _SERVICE_KEYS.get(section, ())
    if key in _IGNORED.get(section, ()):
        return is_unknown
    has_new_form = any(re.fullmatch(keys, key) and re.search(form, value) for keys, form in _FORMS.items())
    return is_unknown or has_new_form or bool(_SPECIFIER.search(value))


def _persistent_without_calendar(last: dict[tuple[str, str], Setting]) -> Setting | None:
    persistent = last.get(("Timer", "Persistent"))
    calendar = last.get(("Timer", "OnCalendar"))
    is_set = persistent is not None and persistent.value.lower() not in syntax.FALSE
    return persistent if is_set and not (calendar and calendar.value) else None


def _runtime_of_oneshot(last: dict[tuple[str, str], Setting]) -> Setting | None:
    kind = last.get(("Service", "Type"))
    return last.get(("Service", "RuntimeMaxSec")) if kind is not None and kind.value == "oneshot" else None
