"""The keys and value forms of systemd 252 to 257: each has its effect, or a message says what differs."""

from __future__ import annotations

import math
import re
import signal
import subprocess
from operator import attrgetter
from pathlib import Path

import pytest

from argosy_core.rules.records import TimerRecord
from argosy_core.rules.unitfile import dialect, execution, parser, readings
from argosy_core.rules.unitfile.directives import ignored, keys, native
from argosy_core.rules.unitfile.directives.values import LIMITS
from argosy_core.rules.unitfile.spec import DIRECTORY_ROOTS, UnitSpec
from argosy_core.rules.unitfile.timers import timer

SYSTEMD = Path("/lib/systemd/systemd")
MACHINE = parser.MachineSpecifiers(
    kernel="6.1", architecture="arm64", memory=1000, tasks=200, release=(("ID", "debian"),)
)
SERVICE = "[Service]\nExecStart=/bin/a\n"
TIMER = "[Timer]\nOnCalendar=daily\n"
#: The keys that systemd 253 to 257 added.
ADDED = {
    "Unit": "WantsMountsFor SurviveFinalKillSignal",
    "Service": "RestartSteps RestartMaxDelaySec RestartMode ReloadSignal FileDescriptorStorePreserve OpenFile "
    "RootImagePolicy RootEphemeral ExtensionImagePolicy MountImagePolicy SetLoginEnvironment LogFilterPatterns "
    "PrivatePIDs BindLogSockets ImportCredential MemoryKSM DefaultStartupMemoryLow StartupMemoryLow StartupMemoryHigh "
    "StartupMemoryMax StartupMemorySwapMax MemoryZSwapMax StartupMemoryZSwapMax MemoryZSwapWriteback DelegateSubgroup "
    "ManagedOOMMemoryPressureDurationSec MemoryPressureThresholdSec MemoryPressureWatch NFTSet CoredumpReceive",
    "Timer": "DeferReactivation",
    "Install": "UpheldBy",
}


def spec(lines: str, unit: str = "a.service") -> UnitSpec:
    return parser.load(unit, dialect.marked(f"{SERVICE}{lines}\n"), MACHINE)[0]


def stored(lines: str, unit: str = "a.service") -> UnitSpec:
    """The spec of a unit that 0.2.0 stored."""
    return parser.load(unit, f"{SERVICE}{lines}\n", MACHINE)[0]


def remarks(unit: str, text: str) -> str:
    problems, found = parser.verify(unit, text)
    assert not problems
    return "\n".join(found)


def unknown(section: str, wanted: list[str]) -> set[str]:
    """The keys that a service or a timer with such a section does not know."""
    service = (keys.KEYS, keys.IGNORED, {"Service": native.KEYS})
    kinds = {"Service": [service], "Timer": [(timer.KEYS, timer.IGNORED)]}
    return {
        key
        for tables in kinds.get(section, [service, (timer.KEYS, timer.IGNORED)])
        for key in wanted
        if not any(key in table.get(section, ()) for table in tables)
    }


@pytest.mark.parametrize("section", ADDED)
def test_the_keys_of_later_versions_are_known(section: str) -> None:
    assert not unknown(section, ADDED[section].split())


@pytest.mark.skipif(not SYSTEMD.exists(), reason="systemd is missing: it is the Debian package systemd")
@pytest.mark.parametrize("section", ADDED)
def test_the_keys_of_the_installed_systemd_are_known(section: str) -> None:
    dump = subprocess.run([SYSTEMD, "--dump-configuration-items"], capture_output=True, text=True, check=True).stdout
    listed = re.findall(r"^(\w+)=", dump.partition(f"[{section}]")[2].partition("\n[")[0], re.M)
    assert listed and not unknown(section, listed)


def test_no_key_is_in_two_tables() -> None:
    assert not native.KEYS & {*keys.KEYS["Service"], *ignored.SERVICE}
    assert not any(keys.KEYS[section].keys() & reasons.keys() for section, reasons in keys.IGNORED.items())
    assert native.SINCE.keys() <= native.KEYS


@pytest.mark.parametrize(
    ("unit", "text", "table"), [("a.service", SERVICE, keys.IGNORED), ("a.timer", TIMER, timer.IGNORED)]
)
def test_a_key_without_effect_is_accepted_with_its_reason(
    unit: str, text: str, table: dict[str, dict[str, str]]
) -> None:
    for section, reasons in table.items():
        for key, reason in reasons.items():
            said = remarks(unit, f"{text}[{section}]\n{key}=x\n")
            assert f"{key}: accepted, and without effect: {reason}" in said


def test_a_key_that_only_systemd_implements_is_kept_for_it() -> None:
    for key in native.KEYS:
        assert spec(f"{key}=").native == [(key, "")]
        assert 'supervisor = "systemd"' in remarks("a.service", f"{SERVICE}{key}=\n")


@pytest.mark.parametrize(
    ("lines", "attribute", "value"),
    [
        ("MemoryMax=80%", "resources.memory_max", 800),
        ("MemoryLimit=1.5K", "resources.memory_max", 1536),
        ("MemoryHigh=1M 512K", "resources.memory_high", 1536 * 1024),
        ("MemoryHigh=12.5%\nMemoryHigh=", "resources.memory_high", math.inf),
        ("MemorySwapMax=0", "resources.memory_swap_max", 0),
        ("MemorySwapMax=1P", "resources.memory_swap_max", 1024**5),
        ("TasksMax=99%", "resources.tasks_max", 198),
        ("CPUQuota=5‰", "resources.cpu_quota", 0.005),
        ("CPUWeight=200", "resources.cpu_weight", 200),
        ("CPUWeight=200\nCPUWeight=", "resources.cpu_weight", 0),
        ("CPUWeight=idle", "resources.cpu_weight", 1),
        ("Nice=5\nNice=", "nice", 0),
        ("OOMScoreAdjust=5\nOOMScoreAdjust=", "oom_score_adjust", 0),
        ("KillMode=none\nKillMode=", "kill_mode", "control-group"),
        ("KillSignal=SIGRTMIN+3", "kill_signal", signal.SIGRTMIN + 3),
        ("FinalKillSignal=RTMAX-1", "final_kill_signal", signal.SIGRTMAX - 1),
        ("SendSIGKILL=no", "send_sigkill", False),
        ("GuessMainPID=no", "guess_main_pid", False),
        ("SuccessExitStatus=NOTRUNNING NAMESPACE KSM", "success_exit_status", {7, 226, 245}),
        ("RestartSec=.5", "restart_sec", 0.5),
        ("RestartSec=1s 500000\N{MICRO SIGN}s", "restart_sec", 1.5),
        ("TimeoutSec=7", "timeout_start_sec", 7),
        ("TimeoutSec=0", "timeout_stop_sec", math.inf),
        ("TimeoutAbortSec=7", "timeout_abort_sec", 7),
        ("TimeoutAbortSec=7\nTimeoutAbortSec=", "timeout_abort_sec", 0),
        ("WatchdogSec=infinity", "watchdog_sec", 0),
        ("StartLimitInterval=1min", "start_limit_interval_sec", 60),
        ("[Unit]\nStartLimitInterval=0", "start_limit_interval_sec", 0),
        ("Type=idle", "type", "simple"),
        ("Type=dbus", "type", "exec"),
        ("Type=oneshot\nRuntimeMaxSec=5", "runtime_max_sec", math.inf),
        ("RuntimeDirectory=a/ ./b//c", "directories", {"runtime": ["a", "b/c"]}),
        ("RuntimeDirectory=a:b", "directories", {"runtime": ["a"]}),
        ("RuntimeDirectoryPreserve=true", "runtime_directory_preserve", "yes"),
        ("MemoryLow=10%", "native", [("MemoryLow", "10%")]),
        ("[Unit]\nBindTo=b.service", "related", {"BindsTo": ["b.service"]}),
        ("[Unit]\nDescription=Warns at 90% full", "description", "Warns at 90% full"),
        ("[X-Fleet]\nX-ConditionMachineID=m1", "machine_id", "m1"),
        ("[X-Fleet]\nX-ConditionMachineOf=b", "machine_of", ["b.service"]),
        ("[X-Fleet]\nX-Conflicts=b*", "conflicts", ["b*"]),
        ("[X-Argosy]\nMaxUnavailable=2", "max_unavailable", 2),
    ],
)
def test_value_forms(lines: str, attribute: str, value: object) -> None:
    assert attrgetter(attribute)(spec(lines)) == value


@pytest.mark.parametrize(
    ("lines", "part"),
    [
        ("Type=dbus", "a.service:3: Type: dbus is treated as exec"),
        ("CPUWeight=idle", "idle is treated as 1"),
        ("StandardOutput=inherit", "inherit is treated as journal"),
        ("StandardOutput=tty", "tty is treated as journal"),
        ("StandardError=fd:log", "fd:log is treated as journal"),
        ("StandardError=journal+console", "only to the unit's log"),
        ("StateDirectory=a:b", "':b' has no effect"),
        ("RuntimeMaxSec=0", "0 means no limit here"),
        ("TimeoutAbortSec=0", "0 means TimeoutStopSec= here"),
        ("Type=oneshot\nRuntimeMaxSec=5", "has no effect with Type=oneshot"),
        ("Environment=A=%d", "$CREDENTIALS_DIRECTORY always is"),
        ("OpenFile=/a", "systemd before 253 ignores this key"),
        ("[Unit]\nConditionVirtualization=!container", "only on machines that have systemd-analyze"),
    ],
)
def test_a_difference_from_systemd_is_named(lines: str, part: str) -> None:
    assert part in remarks("a.service", f"{SERVICE}{lines}\n")


@pytest.mark.parametrize(
    ("lines", "part"),
    [
        ("Environment=A=%y", "the path of the unit's file"),
        ("MemoryMax=101%", "at most 100%"),
        ("MemoryMax=0", "lets nothing run"),
        ("TasksMax=0%", "lets nothing run"),
        ("MemoryMax=1M 1G", "is not a size"),
        ("KillSignal=SIGRTMIN+99", "is not between"),
        ("ProtectSystem=strcit", "did you mean strict?"),
        ("PrivateDevices=ture", "is not one of yes, no"),
        ("RuntimeDirectoryPreserve=always", "is not one of no, yes, restart"),
        ("[Unit]\nConditionCapability=CAP_SYSTIME", "did you mean CAP_SYS_TIME?"),
        ("[Unit]\nConditionACPower=maybe", "is not a boolean"),
        ("[Unit]\nConditionMemory=lots", "is not a size"),
        ("[Unit]\nConditionCPUs==>2", "'=>' is not one of"),
    ],
)
def test_refused(lines: str, part: str) -> None:
    (problem,), _ = parser.verify("a.service", f"{SERVICE}{lines}\n")
    assert part in problem.text


@pytest.mark.parametrize(
    ("lines", "attribute", "value"),
    [
        ("MemoryMax=0", "resources.memory_max", 0),
        ("ProtectSystem=strcit", "native", [("ProtectSystem", "strcit")]),
        ("Environment=A=%v", "environment", {"A": "0"}),
        ("StateDirectory=a:b", "directories", {"state": ["a:b"]}),
        ("[Unit]\nWants=b@.service", "related", {"Wants": ["b@.service"]}),
    ],
)
def test_a_stored_unit_keeps_its_meaning(lines: str, attribute: str, value: object) -> None:
    assert attrgetter(attribute)(stored(lines)) == value


@pytest.mark.parametrize(("unit", "other"), [("a@7.service", "b@7.service"), ("a.service", "b@a.service")])
def test_a_dependency_on_a_template_means_an_instance(unit: str, other: str) -> None:
    assert spec("[Unit]\nWants=b@.service", unit).related == {"Wants": [other]}


def test_every_limit_of_a_process() -> None:
    found = spec("\n".join(f"Limit{name}=1:2" for name in LIMITS))
    assert len(LIMITS) == 16 and found.resources.limits == dict.fromkeys(LIMITS, (1, 2))
    found = spec("LimitAS=1.5K:infinity\nLimitRTTIME=1s\nLimitNICE=-5")
    assert found.resources.limits == {"AS": (1536, -1), "RTTIME": (10**6, 10**6), "NICE": (25, 25)}


@pytest.mark.parametrize("kind", DIRECTORY_ROOTS)
def test_every_kind_of_directory(kind: str) -> None:
    found = spec(f"{kind.capitalize()}Directory=d\n{kind.capitalize()}DirectoryMode=0750")
    root = DIRECTORY_ROOTS[kind]
    setup = execution.arguments(found, found.exec_start[0], True, "")
    assert setup.directories == ((root, "d", 0o750, kind != "configuration"),)
    assert execution.variables(found)[f"{kind.upper()}_DIRECTORY"] == f"{root}/d"


@pytest.mark.parametrize(("preserve", "kept"), [("no", []), ("restart", [True]), ("yes", [True, False])])
def test_a_runtime_directory_may_be_preserved(preserve: str, kept: list[bool]) -> None:
    found = spec(f"RuntimeDirectory=d\nRuntimeDirectoryPreserve={preserve}")
    assert [restarts for restarts in (True, False) if not execution.leftovers(found, restarts)[0]] == kept


def test_permissions_start_only_leaves_the_other_commands_privileged() -> None:
    found = spec("User=db\nPermissionsStartOnly=yes\nExecStartPre=/bin/b\nExecReload=/bin/c\nExecStopPost=/bin/d")
    commands = (*found.exec_start_pre, *found.exec_start, *found.exec_reload, *found.exec_stop_post)
    assert [execution.arguments(found, command, False, "").user for command in commands] == ["", "db", "", ""]


@pytest.mark.parametrize(
    ("prefix", "user", "owner"), [("+", "", ("db", "")), ("!", "", ("db", "")), ("!!", "db", None)]
)
def test_the_directories_of_a_privileged_command_belong_to_the_user(
    prefix: str, user: str, owner: tuple[str, str] | None
) -> None:
    """``!!`` is for kernels without ambient capabilities."""
    lines = f"User=db\nExecStop={prefix}/bin/b"
    setup = execution.arguments(spec(lines), spec(lines).exec_stop[0], False, "")
    assert (setup.user, setup.owner) == (user, owner)
    setup = execution.arguments(stored(lines), stored(lines).exec_stop[0], False, "")
    assert (setup.user, setup.owner) == ("", None)


def test_a_timer_with_the_finest_accuracy_elapses() -> None:
    """The leader looks a moment after the elapse."""
    text = "[Timer]\nOnCalendar=minutely UTC\nAccuracySec=1us\n"
    found = parser.load_timer("a.timer", dialect.marked(text))
    assert timer.next_elapse(found, TimerRecord("", 1.0), timer.Target(), 60.01) == 60
    assert "misses by 1 s is skipped" in remarks("a.timer", text)


@pytest.mark.parametrize("key", ["OnBootSec", "OnStartupSec"])
def test_a_timer_counts_from_its_start_and_not_from_a_boot(key: str) -> None:
    text = f"[Timer]\n{key}=5min\nPersistent=yes\n"
    assert timer.next_elapse(parser.load_timer("a.timer", text), TimerRecord("", 100.0), timer.Target(), 100) == 400
    assert "counted from the start of the timer" in remarks("a.timer", text)


@pytest.mark.parametrize(
    ("specifiers", "value"),
    [
        ("%P %I %j %J %f", r"my/web.app srv/www web\x2eapp web.app /srv/www"),
        ("%v %a %q %o %w.", "6.1 arm64 machine debian ."),
        ("%t %S %C %L %D %E %T %V", "/run /var/lib /var/cache /var/log /usr/share /etc /tmp /var/tmp"),
        ("%u %U %g %G %h %s", "root 0 root 0 /root /bin/sh"),
        ("%d", r"/run/credentials/my-web\x2eapp@srv-www.service"),
    ],
)
def test_specifiers(specifiers: str, value: str) -> None:
    assert spec(f"[Unit]\nDescription={specifiers}", r"my-web\x2eapp@srv-www.service").description == value


@pytest.mark.parametrize(
    ("unit", "text"),
    [
        *(
            ("a.service", f"{SERVICE}{lines}\n")
            for lines in (
                "PermissionsStartOnly=yes",
                "ReadWriteDirectories=/srv",
                "[Unit]\nConditionCapability=CAP_CHOWN",
                "Type=dbus",
                "TasksMax=99%",
                "MemoryMax=1.5G",
                "MemoryLow=10%",
                "KillSignal=RTMIN+3",
                "SuccessExitStatus=NOTRUNNING",
                "RestartSec=.5",
                "RuntimeDirectory=a/",
                "RuntimeDirectoryPreserve=true",
                "Type=oneshot\nRuntimeMaxSec=5",
                "Environment=A=%o",
            )
        ),
        ("a.timer", f"{TIMER}[Unit]\nAssertPathExists=/tmp\n"),
        ("a.timer", "[Timer]\nOnActiveSec=1\nPersistent=yes\n"),
    ],
)
def test_a_file_that_0_2_0_refused_is_marked(unit: str, text: str) -> None:
    assert readings.to_store(unit, text) == dialect.marked(text)


def test_a_file_that_0_2_0_read_alike_is_not_marked() -> None:
    text = f"{SERVICE}MemoryMax=512M\nRestartSec=0.5\nRuntimeDirectory=a.d/b\nEnvironment=A=%%d\nCPUQuota=20%\n"
    assert readings.to_store("a.service", text) == text


@pytest.mark.parametrize(("access", "of_a_step"), [("main", "none"), ("exec", "exec"), ("all", "all")])
def test_notify_access_decides_whether_other_commands_may_notify(access: str, of_a_step: str) -> None:
    found = spec(f"NotifyAccess={access}\nExecStop=/bin/b")
    assert execution.arguments(found, found.exec_stop[0], False, "").access == of_a_step


def test_a_plan_names_a_prefix_that_changes_its_meaning() -> None:
    text = f"{SERVICE}User=db\nExecStop=!!/bin/b\n"
    assert readings.changes("a.service", text, dialect.marked(text)) == [
        "ExecStop: the prefix !! applies as in systemd"
    ]


@pytest.mark.parametrize("key", ["PermissionsStartOnly", "IgnoreSIGPIPE"])
def test_a_key_for_processes_has_no_effect_on_a_container(key: str) -> None:
    said = remarks("a.service", f"[Container]\nImage=a:1\n[Service]\n{key}=yes\n")
    assert f"{key}: accepted, and without effect" in said
