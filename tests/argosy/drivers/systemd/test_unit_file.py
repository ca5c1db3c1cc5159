"""The unit files that systemd gets for the commands of units."""

from __future__ import annotations

import os
import socket
from pathlib import Path

import msgspec
import pytest

from argosy.drivers.processes import supervisor
from argosy.drivers.systemd import machine, paths, unit_file
from argosy.drivers.systemd.processes import supervisor_of
from argosy.drivers.systemd.record import UnitRecord
from argosy_core.rules.unitfile import dialect, execution, parser
from argosy_core.rules.workloads import Process

CONTEXT = unit_file.ServiceContext("u.service", "1" * 32, paths.SLICE, "/run/e", "/run/p")


def written(text: str, *argv: str) -> list[str]:
    """The lines for the start of a unit."""
    spec, _ = parser.load("u.service", f"[Service]\n{text}\nExecStart=/bin/true")
    command = spec.exec_start[0]
    setup = execution.arguments(spec, command, True, "g")
    process = Process(argv or command.expand({}), {}, True, setup, execution.native(spec, "start.0"))
    return unit_file.text(process, CONTEXT).splitlines()


def test_arguments_are_passed_verbatim() -> None:
    """systemd replaces no variable and no specifier in them, and splits none."""
    lines = written("", "/bin/echo", 'a "b" \\', "$HOME 100% %i", "é\n;", "")
    assert 'ExecStart=:"/bin/echo" "a \\"b\\" \\\\" "$HOME 100%% %%i" "\\xc3\\xa9\\x0a;" ""' in lines


def test_variables_are_quoted() -> None:
    assert unit_file.environment_text({"A": 'x "$y" `z` \\'}) == 'A="x \\"\\$y\\" \\`z\\` \\\\"\n'


def test_keys_of_systemd_are_passed_on_in_their_order() -> None:
    lines = written("ReadWritePaths=/var/lib/%N\nReadWritePaths=\nSystemCallFilter=@system-service")
    at = lines.index("ReadWritePaths=/var/lib/u")
    assert lines[at : at + 3] == ["ReadWritePaths=/var/lib/u", "ReadWritePaths=", "SystemCallFilter=@system-service"]


def test_limits_and_directories_have_systemds_names() -> None:
    lines = written("MemoryMax=1M\nCPUQuota=20%\nLimitNOFILE=10:20\nRuntimeDirectory=a b\nUser=nobody\nNice=5")
    for line in (
        "MemoryMax=1048576",
        "CPUQuota=20%",
        "LimitNOFILE=10:20",
        'RuntimeDirectory="a"',
        "User=nobody",
        "Nice=5",
    ):
        assert line in lines


def test_percentages_and_signals_reach_systemd() -> None:
    lines = written("MemoryLow=10%\nCPUQuota=12.5%\nIgnoreSIGPIPE=no")
    assert {"MemoryLow=10%", "CPUQuota=12.5%", "IgnoreSIGPIPE=no"} <= set(lines)


@pytest.mark.parametrize(("prefix", "passed"), [("+", ":+"), ("!", ":!"), ("!!", ":")])
def test_a_privileged_command_keeps_its_prefix_and_the_owner_of_its_directories(prefix: str, passed: str) -> None:
    spec, _ = parser.load("u.service", dialect.marked(f"[Service]\nUser=db\nExecStart={prefix}/bin/a"))
    (command,) = spec.exec_start
    native = execution.native(spec, "start.0", command.privileged, command.prefix)
    process = Process(command.words, {}, True, execution.arguments(spec, command, True, "g"), native)
    assert {f'ExecStart={passed}"/bin/a"', "User=db"} <= set(unit_file.text(process, CONTEXT).splitlines())


def test_each_command_beside_the_start_is_a_service_of_its_own() -> None:
    assert paths.service_name("api@1.service", "start.0") == "api@1.service"
    assert paths.service_name("api@1.service", "stop.0") == "api@1:stop.0.service"


def test_a_manual_start_waits_at_most_five_minutes() -> None:
    assert "ExecStart=-flock --timeout 300 " in unit_file.gate_text("u.service")


def test_services_have_object_paths() -> None:
    from argosy.drivers.systemd.bus import path_of

    assert path_of("api@1.service") == "/org/freedesktop/systemd1/unit/api_401_2eservice"
    assert path_of("1a.service") == "/org/freedesktop/systemd1/unit/_31a_2eservice"


def test_the_name_of_an_instance_stays_within_its_key() -> None:
    """Whoever starts an instance chooses %I: it may begin no line, and swallow none (systemd.syntax(7))."""
    unit = "u@\\x0dExecStartPre\\x3d-bin-evil\\x5c.service"
    spec, _ = parser.load(unit, "[Unit]\nDescription=%I\n[Service]\nReadWritePaths=%I\nDynamicUser=yes\nExecStart=/x")
    command = spec.exec_start[0]
    setup = execution.arguments(spec, command, True, "g")
    process = Process(("/x",), {}, True, setup, execution.native(spec, "start.0"))
    text = unit_file.text(process, CONTEXT)
    assert "\r" not in text and "\\\n" not in text
    assert "DynamicUser=yes" in text.splitlines()


def test_no_unit_replaces_the_fence_service(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Files of earlier starts are replaced, but not that of the fence service."""
    monkeypatch.setattr(paths, "FILES", tmp_path)
    for name in ("api@1.service", paths.FENCE):
        (tmp_path / name).write_text("# Written by Argosy\n")
    assert machine._find_foreign_file([str(tmp_path)], "api@1.service") == ""
    assert machine._find_foreign_file([str(tmp_path)], paths.FENCE) == str(tmp_path / paths.FENCE)


@pytest.mark.parametrize(
    ("files", "supervisor"),
    [
        ({}, ""),
        ({"systemd.json": UnitRecord("now", notes={"run": 1})}, "systemd"),
        ({"systemd.json": UnitRecord("before", notes={"run": 1})}, ""),
        ({"state.json": {"shim": {"boot_id": "n-o-w"}}}, "built-in"),
        ({"state.json": {"shim": {"boot_id": "before"}}}, ""),
        ({"state.json": {}}, "built-in"),
        (
            {"systemd.json": UnitRecord("now", notes={"run": 1}), "state.json": {"shim": {"boot_id": "before"}}},
            "systemd",
        ),
    ],
)
def test_a_unit_stays_with_its_supervisor_until_the_machine_boots(
    tmp_path: Path, files: dict[str, object], supervisor: str
) -> None:
    for name, content in files.items():
        (tmp_path / name).write_bytes(msgspec.json.encode(content))
    assert supervisor_of(tmp_path, "now") == supervisor


@pytest.mark.parametrize(
    ("first", "user", "version", "problem"),
    [
        ("systemd", 0, "252", ""),
        ("systemd", 0, "256~rc3", ""),
        ("systemd", 0, "241", "systemd 241 is too old: 247 or later is required"),
        ("systemd", 1000, "252", "only root may run units with systemd"),
        ("init", 0, "", "systemd is not the init system of this machine"),
    ],
)
def test_systemd_runs_units_where_it_can(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, first: str, user: int, version: str, problem: str
) -> None:
    (tmp_path / "comm").write_text(f"{first}\n")
    monkeypatch.setattr(supervisor, "_INIT_NAME", tmp_path / "comm")
    monkeypatch.setattr(supervisor, "_BUS", tmp_path / "bus")
    monkeypatch.setattr(supervisor, "systemd_version", lambda: version)
    monkeypatch.setattr(os, "geteuid", lambda: user)
    with socket.socket(socket.AF_UNIX) as bus:
        bus.bind(str(tmp_path / "bus"))
        assert supervisor.missing() == problem
