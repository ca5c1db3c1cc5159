"""Conditions and Asserts, evaluated on this machine."""

from __future__ import annotations

import os
import platform
import shutil
import subprocess
from pathlib import Path

import pytest

from argosy.drivers.processes import conditions, versions
from argosy_core.rules.unitfile import dialect, parser
from argosy_core.rules.unitfile.spec import Condition

HOST = ("alpha.example", "alpha", "f" * 32)
needs_systemd = pytest.mark.skipif(
    not shutil.which("systemd-analyze"), reason="systemd-analyze is missing: it comes with the Debian package systemd"
)


def unmet(lines: str) -> Condition | None:
    text = dialect.marked(f"[Unit]\n{lines}\n[Service]\nExecStart=/bin/a\n")
    return conditions.first_unmet(parser.load("a.service", text)[0].conditions, HOST)


@pytest.mark.parametrize(
    ("kind", "true", "false"),
    [
        ("PathExists", "{}/empty", "{}/none"),
        ("PathExists", "{}/dangling", "{}/none"),
        ("PathExistsGlob", "{}/em*", "{}/no*"),
        ("PathIsDirectory", "{}/folder", "{}/empty"),
        ("PathIsSymbolicLink", "{}/dangling", "{}/empty"),
        ("PathIsMountPoint", "/proc", "{}/folder"),
        ("PathIsReadWrite", "{}", "{}/none"),
        ("DirectoryNotEmpty", "{}", "{}/folder"),
        ("FileNotEmpty", "/etc/passwd", "{}/empty"),
        ("FileIsExecutable", "/bin/sh", "{}/empty"),
        ("Host", "alpha", "beta"),
        ("Host", "*.example", "*.test"),
        ("Host", "f" * 32, "e" * 32),
        ("Architecture", "native", "m68k"),
        ("KernelVersion", ">= 2.6 <999", "$=1.*"),
        ("Memory", ">=1.5M", "==1K"),
        ("Memory", "<>1K", "1000T"),
        ("CPUs", "<>99999", ">99999"),
        ("Environment", "PATH", "PATH=/none"),
        ("User", str(os.getuid()), "no-such-user"),
        ("Group", str(os.getgid()), "no-such-group"),
    ],
)
def test_each_kind_holds_or_does_not(tmp_path: Path, kind: str, true: str, false: str) -> None:
    (tmp_path / "empty").touch()
    (tmp_path / "folder").mkdir()
    (tmp_path / "dangling").symlink_to("none")
    true, false = true.format(tmp_path), false.format(tmp_path)
    assert unmet(f"Condition{kind}={true}\nAssert{kind}=!{false}") is None
    assert str(unmet(f"Condition{kind}={false}")) == f"Condition{kind}={false}".replace("==", "=")
    assert unmet(f"Assert{kind}=!{true}") is not None


@pytest.mark.parametrize(
    ("supplies", "on_mains"),
    [
        ({}, True),
        ({"AC": {"type": "Mains", "online": "1"}, "BAT0": {"type": "Battery", "status": "Discharging"}}, True),
        ({"AC": {"type": "Mains", "online": "0"}, "BAT0": {"type": "Battery", "status": "Discharging"}}, False),
        ({"mouse": {"type": "Battery", "status": "Discharging", "scope": "Device"}}, True),
    ],
)
def test_a_machine_has_ac_power_unless_it_runs_on_a_battery(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, supplies: dict[str, dict[str, str]], on_mains: bool
) -> None:
    for supply, files in supplies.items():
        (tmp_path / supply).mkdir()
        for name, text in files.items():
            (tmp_path / supply / name).write_text(f"{text}\n")
    monkeypatch.setattr(conditions, "_POWER_SUPPLIES", tmp_path)
    assert (unmet("ConditionACPower=true") is None) is on_mains
    assert (unmet("ConditionACPower=false") is None) is not on_mains


@pytest.mark.parametrize("sign", ["", "!"])
def test_without_systemd_analyze_its_conditions_never_hold(monkeypatch: pytest.MonkeyPatch, sign: str) -> None:
    monkeypatch.setattr(conditions, "_ANALYZE_VARIABLES", {"PATH": "/none"})
    found = unmet(f"ConditionVirtualization={sign}container")
    assert found is not None
    assert "cannot be evaluated on this machine: it needs systemd-analyze" in found.complaint


@pytest.mark.parametrize(
    ("expressions", "current", "legacy"),
    [
        (">=6.1 <6.10", True, True),
        (">= 7", False, False),
        (">= 6", True, False),
        ("=6.1.0", False, True),
        (">6.1.0", True, False),
        ("==6.01.0-18-amd64", True, True),
        ("6.*", True, True),
        ("!$=*-rt*", True, False),
        (">6.1.0~rc1", True, False),
    ],
)
def test_kernel_versions(expressions: str, current: bool, legacy: bool) -> None:
    assert versions.matches("6.1.0-18-amd64", expressions) is current
    assert versions.matches_legacy("6.1.0-18-amd64", expressions) is legacy


def test_a_stored_unit_compares_kernel_versions_as_before() -> None:
    text = "[Unit]\nConditionKernelVersion=>= 2\n[Service]\nExecStart=/bin/a\n"
    assert conditions.first_unmet(parser.load("a.service", text)[0].conditions, HOST) is not None


@needs_systemd
@pytest.mark.thorough("It compares with systemd, which changes only with Debian.")
@pytest.mark.parametrize(
    "line",
    [
        "Capability=CAP_CHOWN",
        "Capability=!cap_sys_time",
        "Capability=CAP_SYS_RESOURCE",
        "ACPower=true",
        "FirstBoot=no",
        f"KernelVersion=<= {platform.release().partition('-')[0]}",
        "Virtualization=container",
        "Virtualization=!container",
        "OSRelease=ID=none",
        "KernelCommandLine=!no.such.option",
        "CPUPressure=100%/1min",
        "PathIsEncrypted=/proc",
    ],
)
def test_systemd_agrees(line: str) -> None:
    done = subprocess.run(["systemd-analyze", "condition", f"Condition{line}"], capture_output=True, check=False)
    found = unmet(f"Condition{line}")
    assert (found is None) is (done.returncode == 0)
    assert found is None or not found.obstacle
