"""A process of a unit has its own /etc/resolv.conf."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from argosy.drivers.network.names import copy_nsswitch
from argosy.drivers.systemd import unit_file
from argosy_core.rules.unitfile.directives.native import Native
from argosy_core.rules.unitfile.execution import Setup
from argosy_core.rules.workloads import Process

from ...waiting import wait_until
from ..booted import Booted, missing

pytestmark = pytest.mark.slow("It checks what the simulator replaces, and needs no cluster.")
#: Run in a mount namespace of the test, whose mounts are shared as on a machine with systemd.
MACHINE = """
import os, subprocess, sys
from argosy.drivers.shim.child import libc
from argosy.drivers.shim.mounts import use_resolv_conf
conf, target = sys.argv[1:]
subprocess.run(["mount", "--make-rshared", "/"], check=True)
before = open("/etc/resolv.conf").read()
if not os.fork():
    use_resolv_conf(libc, conf)
    os.execvp("sh", ["sh", "-c", 'cat /etc/resolv.conf; mount -t tmpfs none "$0"', target])
os.wait()
print(open("/etc/resolv.conf").read() == before, os.path.ismount(target))
"""


@pytest.mark.skipif(os.getuid() != 0, reason="needs root")
def test_the_machine_keeps_its_file_and_sees_what_the_unit_mounts(tmp_path: Path) -> None:
    (conf := tmp_path / "resolv.conf").write_text("nameserver 10.128.0.1\n")
    (target := tmp_path / "data").mkdir()
    command = ["unshare", "--mount", "--propagation=private", sys.executable, "-c", MACHINE, str(conf), str(target)]
    done = subprocess.run(command, capture_output=True, text=True, check=False, cwd=Path(__file__).parents[3])
    assert done.stdout == "nameserver 10.128.0.1\nTrue True\n", done.stderr


@pytest.mark.parametrize(
    ("argv", "keys", "is_mounted"),
    [
        (["/bin/serve", "--mount=/x", "/srv/mount/amount"], (), True),
        (["/bin/mount", "/dev/vdb", "/data"], (), False),
        (["/bin/sh", "-c", "test -d /data/x || mount.nfs nas:/x /data"], (), False),
        (["/bin/serve"], (("RootDirectory", "/srv/root"),), False),
    ],
)
def test_systemd_mounts_it(argv: list[str], keys: tuple[tuple[str, str], ...], is_mounted: bool) -> None:
    process = Process(argv, {}, True, Setup(resolv_conf="/var/lib/a 100%/resolv.conf"), Native(keys=keys))
    text = unit_file.text(process, unit_file.ServiceContext("a.service", "1", "argosy.slice", "/run/env", "/run/pid"))
    line = 'BindReadOnlyPaths=-"/var/lib/a 100%%/resolv.conf":/etc/resolv.conf\n'
    assert (line in text, "BindReadOnlyPaths" in text) == (is_mounted, is_mounted)


@pytest.mark.thorough("It boots a machine.")
@pytest.mark.skipif(bool(missing()), reason=missing())
def test_a_service_of_the_real_systemd_sees_it(tmp_path: Path) -> None:
    (shared := tmp_path / "shared").mkdir()
    (private := shared / 'root\'s "100%": own').mkdir(mode=0o700)
    (conf := private / "resolv.conf").write_text("nameserver 10.128.0.1\n")
    (shared / "environment").touch()
    setup = Setup(resolv_conf=str(conf), user="nobody", stdout=("file", str(shared / "seen")))
    context = unit_file.ServiceContext("a.service", "1", "system.slice", str(shared / "environment"), "")
    (shared / "a.service").write_text(
        unit_file.text(Process(["/bin/cat", "/etc/resolv.conf"], {}, True, setup), context)
    )
    booted = Booted(tmp_path, shared)
    try:
        booted.start()
        script = 'echo own > /etc/resolv.conf; cp "$0" /etc/systemd/system; systemctl start a; cat /etc/resolv.conf'
        done = booted.run("sh", "-c", script, str(shared / "a.service"))
        assert done.stdout == "own\n", done.stderr
        assert wait_until("the output", (shared / "seen").read_text) == "nameserver 10.128.0.1\n"
    finally:
        booted.end()


@pytest.mark.parametrize(
    ("sources", "wanted"),
    [
        ("files myhostname resolve [!UNAVAIL=return] dns", "files myhostname dns"),
        ("mdns4 [NOTFOUND=return] resolve", "mdns4 [NOTFOUND=return] files dns"),
    ],
)
def test_a_process_does_not_ask_systemd_resolved(tmp_path: Path, sources: str, wanted: str) -> None:
    process = Process(["/bin/serve"], {}, True, Setup(resolv_conf=f"{tmp_path}/resolv.conf"))
    context = unit_file.ServiceContext("a.service", "1", "argosy.slice", "/run/env", "/run/pid")
    (original := tmp_path / "original").write_text(f"passwd: files\nhosts:   {sources}\nrpc: db\n")
    copy_nsswitch(original, copy := tmp_path / "nsswitch.conf")
    assert copy.read_text() == f"passwd: files\nhosts: {wanted}\nrpc: db\n"
    assert f'BindReadOnlyPaths=-"{copy}":/etc/nsswitch.conf\n' in unit_file.text(process, context)
    original.write_text("hosts:   files dns # resolve\n")
    copy_nsswitch(original, copy)
    assert "nsswitch" not in unit_file.text(process, context)


@pytest.mark.skipif(os.getuid() != 0, reason="needs root")
def test_the_machine_keeps_its_nsswitch_conf(tmp_path: Path) -> None:
    (conf := tmp_path / "resolv.conf").touch()
    (tmp_path / "nsswitch.conf").write_text("hosts: files\n")
    (target := tmp_path / "data").mkdir()
    script = MACHINE.replace("/etc/resolv.conf", "/etc/nsswitch.conf")
    command = ["unshare", "--mount", "--propagation=private", sys.executable, "-c", script, str(conf), str(target)]
    done = subprocess.run(command, capture_output=True, text=True, check=False, cwd=Path(__file__).parents[3])
    assert done.stdout == "hosts: files\nTrue True\n", done.stderr
