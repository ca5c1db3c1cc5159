"""Keeps a shutdown from waiting for kernel clients that have lost the storage.

Their requests cannot be aborted, so the processes that wait for them never end.  systemd would spend 90 s on each
signal that it sends them.  All settings here are in ``/run``, and end with the boot.

The clients get no ``osd_request_timeout``, because that would fail writes during an outage.
"""

from __future__ import annotations

import logging
import re
import signal
import subprocess
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from ..machine.processes import members
from ..systemd import paths
from .lazy import MOUNTS

logger = logging.getLogger("argosy.storage")

#: Seconds that systemd still waits after each signal to a hung unit, and after each of its final signals.
_SIGNAL_S = 0.5
_FINAL_SIGNAL_S = 2
#: Seconds that it has to detach a mount, and to accept a command.
_UNMOUNT_S = 3
_COMMAND_S = 10.0
#: Each counts the clients of a module, including those that were detached by force and still wait.
_CLIENT_COUNTS = ("/sys/module/rbd/refcnt", "/sys/module/ceph/refcnt")
#: Its stop reads every block device.  Ceph's packages depend on it.
_LVM_MONITOR = "lvm2-monitor.service"
_DROP_IN = "zz-argosy-shutdown.conf"
_LAST_STEP = "argosy-hung-clients.service"
#: systemd's final signals use the default stop timeout.  It is lowered only after all services have had theirs.
_LAST_STEP_TEXT = f"""[Unit]
Description=Argosy: do not wait for processes that hang in the storage
DefaultDependencies=no
After=shutdown.target umount.target
Before=final.target
[Service]
Type=oneshot
TimeoutStartSec={_COMMAND_S:g}
ExecCondition=grep -qsvx 0 {" ".join(_CLIENT_COUNTS)}
StandardInputText=[Manager]
StandardInputText=DefaultTimeoutStopSec={_FINAL_SIGNAL_S}
ExecStart=install -Dm644 /dev/stdin /run/systemd/system.conf.d/{_DROP_IN}
ExecStart=systemctl daemon-reload
"""


def shorten_shutdown(host_stop_s: float) -> None:
    """Lower systemd's timeouts if clients remain, although the host has stopped its units and tried to unmount.

    ``host_stop_s`` is the extended stop timeout of the host itself, which systemd forgets when it reloads.
    """
    if not MOUNTS.exists() or not any(map(_has_clients, _CLIENT_COUNTS)):
        return
    try:
        # A busy mount must go too, or systemd would finally wait for it to become read-only.
        files = {paths.mount_drop_ins(MOUNTS) / _DROP_IN: f"[Mount]\nLazyUnmount=yes\nTimeoutSec={_UNMOUNT_S}\n"}
        files[paths.FILES / "argosy.service.d" / _DROP_IN] = f"[Service]\nTimeoutStopSec={host_stop_s:g}\n"
        for service in (*_killed_services(), _LVM_MONITOR):
            files[paths.FILES / f"{service}.d" / _DROP_IN] = f"[Service]\nTimeoutStopSec={_SIGNAL_S}\n"
        if _are_containers_killed():  # Docker would wait for the longest of their stop timeouts.
            files[paths.FILES / "docker.service.d" / _DROP_IN] = f"[Service]\nTimeoutStopSec={_FINAL_SIGNAL_S}\n"
        files[paths.FILES / _LAST_STEP] = _LAST_STEP_TEXT
        for path, text in files.items():
            path.parent.mkdir(exist_ok=True)
            paths.write(path, text, 0o644)
        subprocess.run(["systemctl", "daemon-reload"], check=True, timeout=_COMMAND_S)
        subprocess.run(["systemctl", "start", "--no-block", _LAST_STEP], check=True, timeout=_COMMAND_S)
    except (OSError, subprocess.SubprocessError) as error:
        logger.warning("the shutdown may wait several minutes for the storage: %s", error)


def _has_clients(count: str) -> bool:
    with suppress(OSError):  # the module is not loaded
        return int(Path(count).read_text()) > 0
    return False


def _killed_services() -> Iterator[str]:
    """Yield the services of units whose processes have all been sent SIGKILL."""
    for is_fenced in (False, True):
        for group in paths.slice_group(is_fenced).glob("*.service"):
            if all(map(_is_killed, members(str(group)))):
                yield group.name.removeprefix("_")


def _are_containers_killed() -> bool:
    """Return whether Docker still has containers, Argosy's or others, and all of them have been sent SIGKILL."""
    scopes = paths.slice_group(is_fenced=False).parent.rglob("docker-*.scope")
    pids = [pid for scope in scopes for pid in members(str(scope))]
    return bool(pids) and all(map(_is_killed, pids))


def _is_killed(pid: int) -> bool:
    with suppress(OSError):  # it has ended
        masks = re.findall(
            r"^(?:Sig|Shd)Pnd:\s+(\w+)$", Path(f"/proc/{pid}/status").read_text(errors="replace"), re.MULTILINE
        )
        return any(int(mask, 16) & 1 << (signal.SIGKILL - 1) for mask in masks)
    return True
