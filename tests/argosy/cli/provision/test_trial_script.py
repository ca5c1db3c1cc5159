"""The decisions of ``trial.sh``, in a folder, with stand-ins for systemd, dpkg and the host."""

from __future__ import annotations

import re
import subprocess
from pathlib import Path

import pytest

from argosy.drivers.machine.priority import HOST_NICE

from ....test_tidy import ROOT

pytestmark = pytest.mark.thorough("The script waits in real time.")
#: A package is the text of its host.
STAND_INS = """
systemctl() {
    case $1 in
    start) sh /opt/argosy/bin/argosy & host=$! ;;
    stop) [ -z "$host" ] || { kill "$host"; wait "$host"; }; host= ;;
    show) echo "$host" ;;
    esac
}
unpack() { cp --remove-destination new.deb /opt/argosy/bin/argosy; }
alias apt-get=unpack dpkg=true dpkg-deb=true dpkg-query=true journalctl=true sync=true renice='echo renice'
host=
trap 'systemctl stop' EXIT
"""
HOST = "while sleep 0.5; do echo >>../../var/lib/argosy/lease; done"


@pytest.mark.parametrize(
    ("package", "verdict", "end"),
    [(f"{HOST} # new", "keep", "kept"), (f"{HOST} # new", "unwell", "rolled-back unwell")],
    ids=["kept", "rejected"],
)
def test_the_verdict_decides_and_hosts_start_with_priority(
    tmp_path: Path, package: str, verdict: str, end: str
) -> None:
    work, program = tmp_path / "opt/argosy.upgrade", tmp_path / "opt/argosy/bin/argosy"
    files = {program: HOST, work / "new.deb": package, work / "verdict": verdict, tmp_path / "var/lib/argosy/lease": ""}
    for path, text in files.items():
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
    (work / "lease").symlink_to(tmp_path / "var/lib/argosy/lease")
    script = STAND_INS + (ROOT / "argosy/cli/provision/trial.sh").read_text().replace("steady_s=10", "steady_s=0")
    script = re.sub(r"(?<=[ =])(?=/(opt|etc|var|lib)/)", str(tmp_path), script)
    said = subprocess.check_output(["sh", "-c", script, "trial.sh", "0.3.0", "120"], text=True)
    assert (work / "state").read_text().strip() == end
    assert program.read_text() == (package if end == "kept" else HOST)
    assert not list(tmp_path.rglob("trial.conf"))
    assert said.count(f"renice {HOST_NICE} ") == 2


#: Each look at the host takes a second of virtual time. Its memory grows until ``$grows``, and it renews from ``$renews``.
VIRTUAL_HOST = """
clock=0 loading_s=70
now() { echo $clock; }
sleep() {
    clock=$((clock + 1))
    [ $clock -gt $grows ] || echo "0 $((clock * 1000)) 0" >7/statm
}
lease() { [ $clock -lt $renews ] || echo $clock; }
host_pid() { echo 7; }
systemctl() { :; }
renice() { :; }
start_host
watch_host 20 has_held 0 && echo "up after $clock s" || echo "$fault"
"""


@pytest.mark.parametrize(
    ("grows", "renews", "end"),
    [(55, 60, "up after 60 s"), (5, 60, "for 20 s"), (30, 60, "for 40 s"), (9999, 9999, "for 70 s")],
    ids=["large store", "hangs at once", "hangs while loading", "leaks"],
)
def test_a_start_is_given_up_only_without_progress(tmp_path: Path, grows: int, renews: int, end: str) -> None:
    (tmp_path / "7").mkdir()
    functions = (ROOT / "argosy/cli/provision/trial.sh").read_text().partition("\nstate=new\n")[0]
    functions = re.sub(r"/opt/argosy\.upgrade|/proc", str(tmp_path), functions)
    script = f"{functions}\ngrows={grows} renews={renews}\n{VIRTUAL_HOST}"
    assert subprocess.check_output(["sh", "-c", script, "trial.sh", "0.7.0", "20"], text=True).strip().endswith(end)
