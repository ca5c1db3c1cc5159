"""The container guard's rule for containers that outlast the lease while their replicated volumes accept writes.

Ceph keeps a second writer out, but a container that is cut off from it could still acknowledge what is only in the page
cache.  So its traffic is refused until the storage answers again
(docs/decisions/failover.md#a-container-can-follow-its-storage).  The guard's own thread only reads clocks here: other
threads touch the volumes and the firewall.  Standard library only.
"""

from __future__ import annotations

import json
import math
import mmap
import os
import subprocess
import threading
import time
from collections.abc import Callable, Sequence
from contextlib import suppress

from .fence import boottime

#: The label with the mount points of the volumes that a container follows, as a list in JSON.
STORAGE_LABEL = "argosy.follows"
#: Seconds between two probes, and without an answer after which the storage counts as silent.
PROBE_S = 0.25
SILENT_S = 2.5
#: Seconds that the firewall has to refuse a container's traffic, and that a container may then stay without an answer.
REFUSE_S = 0.8
CUT_OFF_S_MAX = 60.0
#: Beside the volume's data, where no container sees it.
_PROBE_FILE = "argosy-probe"
_BLOCK = 4096
#: Seconds after which a refusal lapses unless it is repeated: a pod's network may outlast this guard.
_LAPSE_S = 90
_LIFT = "add table inet argosy_cut_off\ndelete table inet argosy_cut_off\n"
#: The reset has a chain of its own, because nft 1.1 does not accept it in a rule that looks up the family.
_REFUSE = f"""{_LIFT}table inet argosy_cut_off {{
  set refused {{ type nf_proto; flags timeout; elements = {{ ipv4 timeout {_LAPSE_S}s, ipv6 timeout {_LAPSE_S}s }}; }}
  chain refuse {{
    meta l4proto tcp reject with tcp reset
    drop
  }}
  chain input {{
    type filter hook input priority -10;
    iif lo accept
    meta nfproto @refused goto refuse
  }}
  chain output {{
    type filter hook output priority -10;
    oif lo accept
    tcp flags rst accept
    meta nfproto @refused drop
  }}
}}
"""


def followed(label: str) -> tuple[str, ...]:
    """The mount points in the value of :data:`STORAGE_LABEL`; none if it is empty or damaged."""
    try:
        return tuple(map(os.fspath, json.loads(label)))
    except ValueError, TypeError:
        return ()


def write_probe(mount: str) -> None:
    """Write one block to a volume, past the page cache; raises ``OSError``, or waits for as long as the storage does.

    A read would not do: a disk on the wrong side of a partition may serve reads for some more seconds.
    """
    if not os.path.ismount(mount):
        raise OSError(f"{mount} is not mounted")
    flags = os.O_WRONLY | os.O_CREAT | os.O_DIRECT | os.O_DSYNC | os.O_NOFOLLOW | os.O_CLOEXEC
    handle = os.open(os.path.join(mount, _PROBE_FILE), flags, 0o600)
    try:
        with mmap.mmap(-1, _BLOCK) as aligned:
            os.pwrite(handle, aligned, 0)
    finally:
        os.close(handle)


class Firewall:
    """Refuses all traffic of a container's network, except on loopback."""

    def __init__(self, pid: int, is_alive: Callable[[], bool]) -> None:
        self._pid = pid
        self._is_alive = is_alive
        self._network: int | None = None  # kept open during a refusal, which must be lifted even if the process ends

    def refuse(self) -> None:
        """Raises ``OSError``, also for a container with the machine's own network."""
        if self._network is None:
            network = os.open(f"/proc/{self._pid}/ns/net", os.O_RDONLY | os.O_CLOEXEC)
            if not self._is_alive() or os.path.samestat(os.fstat(network), os.stat("/proc/self/ns/net")):
                os.close(network)
                raise OSError("the container has no network of its own")
            self._network = network
        self._load(self._network, _REFUSE)

    def lift(self) -> None:
        """Raises ``OSError``."""
        if self._network is not None:
            self._load(self._network, _LIFT)
            self.close()

    def close(self) -> None:
        """Let go of the container's network."""
        if self._network is not None:
            os.close(self._network)
            self._network = None

    def _load(self, network: int, rules: str) -> None:
        """Each container has its own table, so that none lifts the refusal of another in its pod."""
        rules = rules.replace("argosy_cut_off", f"argosy_cut_off_{self._pid}")
        argv = ["nsenter", f"--net=/proc/self/fd/{network}", "nft", "-f", "-"]
        path = {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin"}
        done = subprocess.run(
            argv, input=rules.encode(), capture_output=True, env=path, pass_fds=[network], check=False
        )
        if done.returncode:
            raise OSError(done.stderr.decode(errors="replace"))


class Verdict:
    """Decides about one container from the times of the storage's answers.  Pure."""

    def __init__(self, now: float) -> None:
        self.answered_at = now - SILENT_S + 1.0  # a guard that has just found the container asks first
        #: since when its traffic must be refused; infinite while it need not be
        self.refused_since = math.inf
        self._leased_at = now

    @property
    def refuses(self) -> bool:
        """Whether the container's traffic must be refused."""
        return self.refused_since < math.inf

    def must_end(self, now: float, has_lease: bool, is_refused: bool) -> bool:
        """Bring the verdict up to date.  ``is_refused``: whether the firewall has done its part.

        A new lease lifts no refusal: the volume may have moved under the old one.
        """
        if has_lease:
            self._leased_at = now
        if now - self.answered_at < SILENT_S:
            self.refused_since = math.inf
        elif not has_lease:
            self.refused_since = min(self.refused_since, now)
        if not is_refused and now - self.refused_since >= REFUSE_S:
            return True
        return now - max(self.refused_since, self._leased_at) >= CUT_OFF_S_MAX


class StorageWatch:
    """Probes one container's volumes while the lease is in doubt, and keeps its firewall as the verdict demands."""

    def __init__(self, mounts: Sequence[str], firewall: Firewall) -> None:
        """Raises ``RuntimeError`` if there can be no more threads."""
        self.verdict = Verdict(boottime())
        self._mounts = mounts
        self._firewall = firewall
        self._is_refused = self._is_closed = False
        self._doubts = threading.Event()
        self._changed = threading.Event()
        try:
            for work in (self._probe, self._filter):
                threading.Thread(target=work, daemon=True).start()
        except RuntimeError:
            self.close()
            raise

    def must_end(self, has_lease: bool, is_in_doubt: bool) -> bool:
        """Whether the container must be killed now.  ``is_in_doubt``: the lease was not renewed lately."""
        refused = self.verdict.refuses
        must_end = self.verdict.must_end(boottime(), has_lease, self._is_refused)
        if self.verdict.refuses != refused:
            self._changed.set()
        if is_in_doubt or self.verdict.refuses:
            self._doubts.set()
        else:
            self._doubts.clear()
        return must_end

    def close(self) -> None:
        """The container has ended."""
        self._is_closed = True
        self._doubts.set()
        self._changed.set()

    def _probe(self) -> None:
        """The first probe creates the files, which a full volume would refuse later."""
        while not self._is_closed:
            try:
                for mount in self._mounts:
                    write_probe(mount)
                self.verdict.answered_at = boottime()
            except OSError:  # such as the fence of the volume's next machine
                self.verdict.answered_at = -math.inf
            time.sleep(PROBE_S)
            self._doubts.wait()

    def _filter(self) -> None:
        while not self._is_closed:
            self._changed.clear()
            try:
                if self.verdict.refuses:
                    self._firewall.refuse()
                    self._is_refused = True
                else:
                    self._is_refused = False
                    self._firewall.lift()
                pause_s = _LAPSE_S / 3 if self._is_refused else None
            except OSError:
                self._is_refused = False
                pause_s = PROBE_S
            if not self._is_closed:
                self._changed.wait(pause_s)
        with suppress(OSError):
            self._firewall.lift()
        self._firewall.close()
