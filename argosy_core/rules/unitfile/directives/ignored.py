"""Keys of systemd that are accepted and have no effect here, each with what differs."""

from __future__ import annotations


def _because(reason: str, keys: str) -> dict[str, str]:
    return dict.fromkeys(keys.split(), reason)


_NO_REBOOT = "a unit does not reboot or power off its machine here"
_DROPPED = "systemd has dropped it, too"

UNIT = {
    "Documentation": "it is only informational",
    "DefaultDependencies": "there are no dependencies by default",
    "SourcePath": "it is for generators",
    "StopWhenUnneeded": "the unit runs until it is stopped; PartOf= stops it with another",
    "JoinsNamespaceOf": "units share no namespaces",
    "CollectMode": "a unit stays until it is destroyed; a job may have RemoveAfter= in [X-Argosy]",
    "SurviveFinalKillSignal": "every unit ends when its machine shuts down",
    "IgnoreOnSnapshot": _DROPPED,
    **_because("roles decide who may start and stop a unit", "RefuseManualStart RefuseManualStop"),
    **_because(
        "a start waits for its dependencies without a limit; TimeoutStartSec= limits the start itself",
        "JobTimeoutSec JobRunningTimeoutSec",
    ),
    **_because(
        "a reload applies only to the units that it names",
        "PropagatesReloadTo ReloadPropagatedFrom PropagateReloadTo PropagateReloadFrom",
    ),
    **_because("the stop is not passed on; PartOf= does that", "PropagatesStopTo StopPropagatedFrom"),
    **_because(
        "the start does not wait for the mount; AssertPathIsMountPoint= checks it", "RequiresMountsFor WantsMountsFor"
    ),
    **_because(
        "there are no job modes, and no unit is isolated",
        "OnFailureJobMode OnSuccessJobMode OnFailureIsolate IgnoreOnIsolate AllowIsolate",
    ),
    **_because(
        _NO_REBOOT,
        "StartLimitAction FailureAction SuccessAction FailureActionExitStatus SuccessActionExitStatus RebootArgument "
        "JobTimeoutAction JobTimeoutRebootArgument",
    ),
}

SERVICE = {
    "Slice": "every unit has a control group of its own, below the machine's",
    "DelegateSubgroup": "the processes start in the unit's own control group",
    "BusName": "Argosy does not use D-Bus",
    "RestartMode": "an automatic restart never counts as a failure, and affects only units that are bound to this one",
    "RuntimeRandomizedExtraSec": "the unit is stopped after exactly RuntimeMaxSec=",
    "RootDirectoryStartOnly": "RootDirectory= applies to every command",
    "TimeoutCleanSec": "there is no command that cleans a unit",
    **_because("the unit's log is in the default journal, with Argosy's fields", "LogNamespace LogExtraFields"),
    **_because(
        "there is no socket activation: the service opens its sockets itself",
        "Sockets NonBlocking USBFunctionDescriptors USBFunctionStrings",
    ),
    **_because("no file descriptors are kept between runs", "FileDescriptorStoreMax FileDescriptorStorePreserve"),
    **_because(_NO_REBOOT, "StartLimitAction FailureAction RebootArgument"),
    **_because(_DROPPED, "BusPolicy Capabilities NetClass SysVStartPriority"),
}

INSTALL = _because(
    "a unit is started by the cluster, not by enabling it", "WantedBy RequiredBy UpheldBy Also DefaultInstance"
)

TIMER = {
    "WakeSystem": "cluster machines are not expected to suspend",
    "OnClockChange": "a cluster has no single system clock",
    "OnTimezoneChange": "write the time zone into OnCalendar=",
    "RemainAfterElapse": "a timer stays until it is stopped or destroyed",
    "DeferReactivation": "a trigger is always skipped while the service is running",
}
