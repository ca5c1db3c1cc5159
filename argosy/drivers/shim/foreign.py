"""Detects the exit of a main process that is not a child of the shim, for which there is no SIGCHLD."""

import os

from ..machine.processes import has_ended, parent_of, start_time

#: Seconds between two polls of such a process, where there are no pidfds.
POLL_S = 0.2


class ForeignProcesses:
    """The watched processes.  The shim's loop waits for ``pidfds``, and wakes up regularly while any is ``polled``."""

    def __init__(self) -> None:
        self.pidfds: dict[int, int] = {}  # pidfd -> pid
        self.polled: dict[int, str] = {}  # pid -> start time

    def watch(self, pid: int) -> None:
        """Watch a process, unless it is a child."""
        if parent_of(pid) != os.getpid() and pid not in self.pidfds.values():
            try:
                self.pidfds[os.pidfd_open(pid)] = pid
            except AttributeError, OSError:  # Python or the kernel has no pidfds, or the process has exited
                self.polled[pid] = start_time(pid)

    def take_exited(self, ready: list) -> list[int]:
        """Stop watching the processes that have exited, and return them; ``ready`` are the readable descriptors."""
        exited = []
        for pidfd in [pidfd for pidfd in self.pidfds if pidfd in ready]:
            os.close(pidfd)
            exited.append(self.pidfds.pop(pidfd))
        for pid in [pid for pid, start in self.polled.items() if has_ended(pid, start)]:
            if parent_of(pid) != os.getpid():  # otherwise it has become a child, and waitpid(2) has its exit status
                exited.append(pid)
            del self.polled[pid]
        return exited
