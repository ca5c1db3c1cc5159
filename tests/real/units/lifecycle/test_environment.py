"""What a unit's process is given: environment, user and ports."""

from __future__ import annotations

import json
import os
import platform
import pwd
from pathlib import Path
from typing import Any

import pytest

from argosy.drivers.machine.facts import architecture

from ....waiting import wait_until
from ...cluster import Cluster, port_offset
from .services import UNIT, service_file


def _given(path: Path) -> dict[str, Any]:
    wait_until("the unit's report", path.exists)
    found: dict[str, Any] = json.loads(path.read_text())
    return found


def test_environment_and_specifiers(cluster: Cluster, tmp_path: Path) -> None:
    """systemd's variables and specifiers, Argosy's own, Environment= and EnvironmentFile=."""
    (tmp_path / "vars").write_text("# comment\nFROM_FILE='a b'\nBOTH=file\n")
    cluster.submit(
        "env@.service",
        service_file(
            f"ExecStart={UNIT} env {tmp_path}/%i.json sleep",
            'Environment="QUOTED=two words" PLAIN=%n-%i BOTH=line',
            f"EnvironmentFile={tmp_path}/vars",
            "EnvironmentFile=-/no/such/file",
            "Environment=WHERE=%H:%m:%b:%p:%N",
            'Environment="SYSTEM=%v %a %o"',
            "PassEnvironment=HOME",
            f"WorkingDirectory={tmp_path}",
            "UMask=0027",
            "Nice=3",
        ),
    )
    cluster.start("env@blue")
    given = _given(tmp_path / "blue.json")
    row = cluster.row("env@blue")
    machine = next(m for m in cluster.ask("machine.list") if m["name"] == row["machine"])
    boot = Path("/proc/sys/kernel/random/boot_id").read_text().strip().replace("-", "")
    env = given["env"]
    assert env["QUOTED"] == "two words"
    assert env["PLAIN"] == "env@blue.service-blue"
    assert env["FROM_FILE"] == "a b"
    assert env["BOTH"] == "file", "a file is read when the unit starts and wins, as in systemd"
    assert env["WHERE"] == f"{row['machine']}:{machine['id']}:{boot}:env:env@blue"
    assert env["SYSTEM"] == f"{platform.release()} {architecture()} {platform.freedesktop_os_release()['ID']}"
    assert env["HOME"], "only PassEnvironment= gives it to a unit without User="
    assert env["ARGOSY_MACHINE"] == row["machine"]
    assert env["ARGOSY_UNIT"] == "env@blue.service"
    assert env["ARGOSY_FENCE"] == str(row["fence"])
    assert env["ARGOSY_ENDPOINT"] == f"http://127.0.0.1:{cluster.client_port(int(row['machine'][1:]))}"
    assert len(env["INVOCATION_ID"]) == 32
    assert (given["cwd"], given["umask"], given["nice"]) == (str(tmp_path), 0o027, 3)
    assert given["session"]
    cluster.submit("missing", service_file(f"ExecStart={UNIT} sleep", "EnvironmentFile=/no/such/file"))
    assert cluster.argosy("unit", "start", "missing").returncode == 1


def test_faults_of_environment_files_are_reported(cluster: Cluster, tmp_path: Path) -> None:
    """A line that is ignored gets a warning in the log; a file that is not UTF-8 fails the start, unless it is optional."""
    (tmp_path / "marked").write_text("FIRST=1\nexport SECOND=2\n", "utf-8-sig")
    (tmp_path / "wide").write_text("THIRD=3\n", "utf-16")
    files = f"EnvironmentFile={tmp_path}/marked", f"EnvironmentFile=-{tmp_path}/wide"
    check = "HealthCheck=exec:/usr/bin/test ${FIRST} = 1\nHealthInterval=100ms"
    cluster.submit("warned", service_file(f"ExecStart={UNIT} env {tmp_path}/given sleep", *files, own=check))
    cluster.start("warned")
    assert _given(tmp_path / "given")["env"].keys() & {"FIRST", "SECOND", "THIRD"} == {"FIRST"}
    assert cluster.row("warned")["health"] == "passing"
    log = cluster.ok("unit", "logs", "warned")
    assert "marked: line 2 is ignored" in log and "wide: is encoded in UTF-16" in log
    host_log = (cluster.dir / cluster.row("warned")["machine"] / "host.log").read_text()
    assert f"warned.service: {tmp_path}/marked: line 2 is ignored" in host_log
    cluster.submit("failing", service_file("Type=exec", f"ExecStart={UNIT} sleep", f"EnvironmentFile={tmp_path}/wide"))
    failed = cluster.argosy("unit", "start", "failing")
    assert failed.returncode == 1 and "wide: is encoded in UTF-16" in failed.stderr


@pytest.mark.skipif(os.getuid() != 0, reason="User= needs root; run the tests as root")
def test_user(cluster: Cluster) -> None:
    """User= runs the unit as another user, with that user's groups and variables."""
    cluster.submit(
        "nobody", service_file("ExecStart=/bin/sh -c 'echo $$(id -u) $$(id -g) $$USER'", "User=nobody", "Type=oneshot")
    )
    cluster.start("nobody")
    entry = pwd.getpwnam("nobody")
    assert cluster.log("nobody") == [f"{entry.pw_uid} {entry.pw_gid} nobody"]
    cluster.submit("stranger", service_file(f"ExecStart={UNIT} sleep", "User=no-such-user"))
    done = cluster.argosy("unit", "start", "stranger")
    assert done.returncode == 1
    assert "no such user" in "".join(cluster.log("stranger"))


def test_ports(cluster: Cluster, tmp_path: Path) -> None:
    """Each Port= gets a free port, or its fixed number; it is passed by name, listed, and kept over a restart."""
    with port_offset(1) as offset:
        fixed = 4001 + offset
        cluster.submit(
            "ports@.service",
            service_file(
                f"ExecStart={UNIT} env {tmp_path}/%i.json sleep",
                "Restart=always",
                "RestartSec=20ms",
                own=f"Port=http admin\nPort=fixed:{fixed}",
            ),
        )
        cluster.start("ports@1", "ports@2")
        seen = []
        for instance in ("1", "2"):
            env = _given(tmp_path / f"{instance}.json")["env"]
            ports = cluster.row(f"ports@{instance}")["ports"]
            assert env["PORT"] == env["PORT_HTTP"] == str(ports["http"])
            assert env["PORT_ADMIN"] == str(ports["admin"])
            assert env["PORT_FIXED"] == str(fixed) == str(ports["fixed"])
            seen += [ports["http"], ports["admin"]]
        assert len(set(seen)) == 4
