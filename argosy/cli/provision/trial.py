"""The trial of a package on one machine, over ssh; ``trial.sh`` carries it out there.

A broken host cannot roll itself back, so the script needs neither version. It watches the lease file, because a machine
stays ``ready`` for a minute after its host has ended. It rolls back by swapping a directory, because dpkg could outlast
the lease. A host on trial announces the previous version, so that no new format begins.
"""

from __future__ import annotations

import re
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from .ssh_install import FIND_DATA, AddError, Remote, install_programs

#: Seconds that a new host has for its lease.  Units stop after 42 s without one, and the previous host must start, too.
START_S = 20
#: Bytes in /opt for the new version, and for a rollback.
FREE_BYTES_MIN = 2**30
#: Seconds between two looks at a trial.
POLL_S = 1.0
_WORK = "/opt/argosy.upgrade"
_SERVICE = "argosy-upgrade.service"
_UNIT = """[Unit]
Description=Trial of a new version of Argosy

[Service]
ExecStart=/bin/sh {work}/trial.sh {version} {start_s}
Environment=NEEDRESTART_SUSPEND=1
Restart=on-failure
RestartSec=1
OOMScoreAdjust=-900

[Install]
WantedBy=multi-user.target
"""
_INSPECT = r"""
echo "argosy: data $data"
echo "argosy: machine $(sed -n 's/.*"machine": *"\([^"]*\)".*/\1/p' "$data/host.json")"
dpkg-query --show --showformat='argosy: version ${Version}\nargosy: build ${Argosy-Build}\n' argosy
echo "argosy: architecture $(dpkg --print-architecture)"
echo "argosy: free $(df -Pk /opt | awk 'NR == 2 { print $4 }')"
ls /opt/argosy/lib/*/site-packages/argosy__mypyc.*.so && echo "argosy: compiled"
# With the host's priority: under cgroup v2, a nice value counts only within the group of this ssh session.
scope="systemd-run --quiet --no-ask-password --scope --property=CPUWeight=1000"
timeout 30 $scope true || scope=
began=$(date +%s)
python="timeout 300 $scope nice -n -10 /opt/argosy/bin/python3 -IBc"
$python 'import argosy.host.process' 2>/dev/null || $python 'import host.process'  # its name in 0.11.0
echo "argosy: load $(($(date +%s) - began))"
seen=$(cksum "$data/lease")
for _ in $(seq 40); do
    sleep 0.25
    test "$(cksum "$data/lease")" != "$seen" && echo "argosy: lease held" && break
done
exit 0
"""
_PROGRESS = f"""
echo "argosy: service $(systemctl is-active {_SERVICE})"
echo "argosy: state $(cat {_WORK}/state 2>/dev/null)"
"""
_REPAIR = """
export DEBIAN_FRONTEND=noninteractive SYSTEMD_OFFLINE=1
dpkg --force-confold --install "$1" || apt-get install -qy --reinstall --allow-downgrades \
    -o DPkg::Lock::Timeout=600 -o DPkg::Options::=--force-confold "$1"
unset SYSTEMD_OFFLINE
systemctl daemon-reload
systemctl restart argosy.service
"""


@dataclass(frozen=True, slots=True)
class Installation:
    """What a machine has."""

    machine: str  # its id
    version: str  # empty without the package
    build: str  # empty before 0.4.0
    architecture: str
    free_bytes: int
    holds_lease: bool
    is_compiled: bool = False
    load_s: int = 0  # how long the host's modules take to load


@dataclass(frozen=True, slots=True)
class Progress:
    """How far a trial has come; the states are those of ``trial.sh``."""

    is_running: bool
    state: str
    reason: str


def release_of(version: str) -> str:
    """Argosy's version in that of a Debian package; empty if it has none."""
    found = re.match(r"\d+\.\d+\.\d+", version)
    return found[0] if found else ""


class Trial:
    """The commands for one machine; they raise :class:`AddError`."""

    def __init__(self, remote: Remote) -> None:
        self.destination = remote.destination
        self._remote = remote

    def inspect(self) -> Installation:
        """Look at the machine, and watch whether its host renews its lease."""
        found = self._ask(FIND_DATA + _INSPECT)
        if not found["machine"]:
            raise AddError(
                f"{self.destination}: {found['data']} belongs to no cluster; use 'argosy machine add', "
                "or set data-dir in /etc/argosy/host.toml if its host uses another directory"
            )
        if not found.get("free", "").isdecimal():
            raise AddError(f"{self.destination}: 'df -Pk /opt' fails there, so the room for a rollback is unknown")
        version = release_of(found.get("version", ""))
        build = found.get("build", "")
        return Installation(
            machine=found["machine"],
            version=version,
            build=build,
            architecture=found["architecture"],
            free_bytes=int(found["free"]) * 1024,
            holds_lease="lease" in found,
            is_compiled="compiled" in found,
            load_s=int(found["load"]),
        )

    def install_programs(self, report: Callable[[str], None]) -> None:
        """Install the distribution's programs that the new version uses."""
        install_programs(self._remote, report)

    def copy(self, package: Path) -> None:
        """Put the package on the machine."""
        self.clean_up()
        self._remote.write(f"{_WORK}/new.deb", package.read_bytes())

    def begin(self, previous_version: str, start_s: int) -> None:
        """Start the trial of the copied package; it ends by itself."""
        self._remote.write(f"{_WORK}/trial.sh", Path(__file__).with_suffix(".sh").read_bytes())
        self._remote.call(("sh", "-ec", f'{FIND_DATA}ln -sf "$data/lease" {_WORK}/lease'))
        unit = _UNIT.format(work=_WORK, version=previous_version, start_s=start_s)
        start = 'umask 022; cat >"/etc/systemd/system/$1"; systemctl enable "$1"; sync -f /etc; systemctl start "$1"'
        self._remote.call(("sh", "-ec", start, "sh", _SERVICE), unit.encode())

    def progress(self) -> Progress:
        """The state of the current or last trial."""
        found = self._ask(_PROGRESS)
        state, _, reason = found["state"].partition(" ")
        return Progress(found["service"] not in ("inactive", "failed"), state, reason)

    def await_change(self, known: Progress) -> Progress:
        """Wait for the next state."""
        while (progress := self.progress()) == known:
            time.sleep(POLL_S)
        return progress

    def judge(self, objection: str) -> None:
        """Let the machine keep the new version, or roll back for this reason."""
        self._remote.write(f"{_WORK}/verdict", (" ".join(objection.split()) or "keep").encode())

    def log(self) -> str:
        """The last lines of apt, or of the host that has failed."""
        return self._remote.call(("sh", "-c", 'tail -n 12 "$1" 2>/dev/null; exit 0', "sh", f"{_WORK}/log")).strip()

    def install_unguarded(self) -> None:
        """Install the copied package and restart the host, where there is no version to return to."""
        self._remote.call(("sh", "-ec", _REPAIR, "sh", f"{_WORK}/new.deb"))
        self.clean_up()

    def clean_up(self) -> None:
        """Delete what the last trial has left."""
        if self.progress().is_running:
            raise AddError(f"{self.destination}: somebody else is upgrading it")
        self._remote.call(("rm", "-rf", _WORK))

    def _ask(self, script: str) -> dict[str, str]:
        return dict(re.findall(r"^argosy: (\w+) *(.*?) *$", self._remote.call(("sh", "-c", script)), re.MULTILINE))
