"""Reports what is wrong with a voter's log and store as problems of its machine.  A part of the Raft peer.

The error of a read or write that has timed out names these problems if they keep the host from writing.
"""

from __future__ import annotations

from argosy_core.rules.problem_codes import ProblemCode
from kernel.problems import Problems

from .messages import ReplicaError
from .state import Replica

#: Seconds after which a write to the log that has not finished is a problem.
STALL_S = 10.0


def damaged_store(quarantine: str) -> str:
    """The problem of a peer in quarantine; empty for any other."""
    return quarantine and f"{ProblemCode.STORE_DAMAGED}: {quarantine}"


def report_problems(problems: Problems, replica: Replica, stalled_s: float) -> None:
    """``stalled_s``: how long the current write to the log has taken."""
    log = replica.disk_full
    if not log and stalled_s > STALL_S:
        log = f"{ProblemCode.DISK_STALLED}: a write to the log has taken more than {STALL_S:g} s; see the kernel's log"
    problems.report("log", log, cannot_write=True)
    problems.report("store", damaged_store(replica.quarantine), cannot_write=True)
    quota = replica.settings.quota_bytes
    if replica.store.size > quota:
        problems.report(
            "quota", f"{ProblemCode.STORE_FULL}: it exceeds its quota of {quota} bytes; delete keys or compact"
        )
    else:
        problems.clear("quota")


def timed_out(code: str, text: str, problems: Problems) -> ReplicaError:
    """The error, followed by this host's problems if they keep it from writing: they are the likely cause."""
    return ReplicaError(code, "; ".join((text, *problems.texts)) if problems.cannot_write else text)
