"""Asks needrestart which programs still run files that an update has replaced.

needrestart only lists them, because it would restart them without a drain.
"""

from __future__ import annotations

import os
import re
import subprocess
from pathlib import Path

from argosy_core.rules.ingress.records import UNIT as INGRESS_UNIT
from argosy_core.rules.updates.restarts import KERNEL, essential

PROGRAM = "needrestart"
#: Lists the kernel and the services in the batch format, and restarts nothing.
LIST = (PROGRAM, "-b", "-r", "l", "-k", "-l")
INSTALL = ("apt-get", "install", "-qy", "--no-install-recommends", "--no-remove", PROGRAM)
_SETTINGS_FILE = Path("/etc/needrestart/conf.d/00-list-only.conf")
#: The most services that are named besides those of Argosy.
_OTHERS_MAX = 20
_SERVICE = re.compile(r"^NEEDRESTART-SVC: (\S+)$", re.MULTILINE)
#: Status 2 is another build of the running version, and 3 is another version.
_OLD_KERNEL = re.compile(r"^NEEDRESTART-KSTA: [23]$", re.MULTILINE)
_DELETED_CODE = re.compile(rb"^\S+ r-xp .* /(usr|lib|sbin)\S* \(deleted\)$", re.MULTILINE)


def only_list() -> None:
    """Keep the program from asking or restarting when somebody else runs apt."""
    _SETTINGS_FILE.parent.mkdir(parents=True, exist_ok=True)
    _SETTINGS_FILE.write_text("# Argosy has installed needrestart, and only reads its list.\n$nrconf{restart} = 'l';\n")


def outdated_in(listing: str) -> tuple[str, ...]:
    """Return the outdated programs in the output of :data:`LIST`."""
    names = set(_SERVICE.findall(listing))
    if _OLD_KERNEL.search(listing):
        names.add(KERNEL)
    if INGRESS_UNIT in names and _has_current_master():
        names.remove(INGRESS_UNIT)
    own = essential(sorted(names))
    return (*own, *sorted(names.difference(own))[:_OTHERS_MAX])


def _has_current_master() -> bool:
    """Return whether HAProxy has been reloaded.  Its old workers then only finish the connections that they have."""
    query = ["systemctl", "show", "--value", "--property=MainPID", INGRESS_UNIT]
    try:
        pid = int(subprocess.run(query, capture_output=True, check=False).stdout)
        return _DELETED_CODE.search(Path(f"/proc/{pid}/maps").read_bytes()) is None
    except OSError, ValueError:
        return False


def booted_at() -> float:
    """Return the Unix time at which init started.  A container's machine boots later than its kernel."""
    kernel_start = int(Path("/proc/stat").read_text().partition("\nbtime ")[2].split()[0])
    ticks = int(Path("/proc/1/stat").read_text().rpartition(")")[2].split()[19])
    return kernel_start + ticks / os.sysconf("SC_CLK_TCK")
