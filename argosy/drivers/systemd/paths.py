"""Paths and names for the units that systemd runs: unit files, control groups, variables, the lease."""

from __future__ import annotations

from functools import cache
from pathlib import Path

from kernel.util.atomic_file import write_atomically

from ..units.labels import folder_name

#: Unit files that exist until the machine is switched off.
FILES = Path("/run/systemd/system")
#: Argosy's runtime files for its units.
RUN = Path("/run/argosy")
#: Exists while the machine's lease lets fenced units start.
LEASE = RUN / "lease"
#: The host process holds a lock on it for as long as it lives.
HOST_LOCK = RUN / "host.lock"
#: Slices: all units, and those that end with the machine's lease.
SLICE = "argosy.slice"
FENCED_SLICE = "argosy-fenced.slice"
#: The service that stops them.
FENCE = "argosy-fence.service"
#: Holds the socket of sd_notify(3) for it, so that messages wait while that service is replaced.
FENCE_SOCKET = "argosy-fence.socket"
#: The first line of every unit file that Argosy writes begins with this.
MARK = "# Written by Argosy"
_GROUPS = Path("/sys/fs/cgroup")


def service_name(unit: str, step: str) -> str:
    """systemd's name of a command of a unit: the start has the unit's own, ``api@1:stop.0.service`` is another."""
    return unit if step.startswith("start.") else f"{unit.removesuffix('.service')}:{step}.service"


def gate_of(unit: str) -> str:
    """The service that holds back a manual start of a unit (:mod:`argosy.drivers.systemd.manual_jobs`)."""
    return service_name(unit, "request")


def environment_file(service: str) -> Path:
    """The file with the variables of a command; it exists only while Argosy starts the command."""
    return RUN / "environment" / folder_name(service)


def pid_file(service: str) -> Path:
    """The file that names the main process of a daemon without a file of its own."""
    return RUN / "daemons" / folder_name(service)


def mount_drop_ins(folder: Path) -> Path:
    """The drop-ins of all mounts below a folder.  Of its path, only hyphens are escaped."""
    prefix = "-".join(part.replace("-", r"\x2d") for part in folder.parts[1:])
    return FILES / f"{prefix}-.mount.d"


def write(path: Path, text: str, mode: int) -> None:
    """Replace a file atomically."""
    hidden = path.with_name(f".{path.name}.new")  # systemd ignores such names
    write_atomically(path, text.encode("utf-8", "surrogateescape"), mode=mode, temporary=hidden)


@cache
def _root() -> Path:
    """The control group in which systemd has its slices, in the hierarchy that it uses to follow processes."""
    # the second version of control groups, if it is there, alone or beside the first (cgroups(7))
    unified = [folder for folder in (_GROUPS, _GROUPS / "unified") if (folder / "cgroup.procs").exists()]
    root = unified[0] if unified else _GROUPS / "systemd"
    for line in Path("/proc/1/cgroup").read_text().splitlines():
        number, controllers, path = line.split(":", 2)
        if (number == "0") if unified else (controllers == "name=systemd"):
            return root / path.removesuffix("/init.scope").strip("/")
    return root


def slice_group(is_fenced: bool) -> Path:
    """The control group of a slice."""
    return _root() / SLICE / FENCED_SLICE if is_fenced else _root() / SLICE


def group_of(slice_: Path, service: str) -> Path:
    """The control group of a service; some names need an underscore (cg_escape in systemd)."""
    escaped = slice_ / f"_{service}"
    return escaped if escaped.exists() else slice_ / service
