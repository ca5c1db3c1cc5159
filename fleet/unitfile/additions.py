"""The keys and value forms that 0.2.0 refuses; later additions are declared with ``since.py``.

The parser takes them in either dialect.  A file that has one must not be stored while a machine runs that version.
"""

from __future__ import annotations

import re
from collections.abc import Sequence

from . import first_versions, ignored, native, syntax, values
from .keys import KEYS
from .since import Name
from .syntax import Setting

#: The keys that 0.4.0 has added.  Use ``first_versions.py``, which also knows values and later versions.
SINCE_0_4: frozenset[str] = frozenset(
    key for key in KEYS["X-Argosy"] if isinstance(key, Name) and ("0.4.0", None) in key.additions
)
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
    """The first assignment of a valid file that 0.3.0 refuses, if there is one."""
    return next((setting for _, setting in first_versions.needs(settings)), None)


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
