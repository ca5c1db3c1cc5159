"""A program that keeps processes stopped for as long as it lives.  Standard library only.

It attaches with ptrace(2), so the kernel resumes them however it ends: when its input is closed, when it is killed, or
at its time limit.  Their parents notice nothing, and SIGKILL still ends them.  It never calls wait(2), which would take
a signal away from a thread that was about to receive it.

usage: python -I -S tracer.py SECONDS

Each line of input has process ids.  The answer is the number of threads that were newly stopped, or an error.
"""

import ctypes
import os
import signal
import struct
import sys
import time

_PTRACE_SEIZE = 0x4206
_PTRACE_INTERRUPT = 0x4207
#: Seconds to wait for system calls in progress.  A thread that needs longer stops before it learns the result, so
#: nothing can depend on that call.
_CALLS_S = 0.25
_libc = ctypes.CDLL(None, use_errno=True)


def _die_after(seconds: float) -> None:
    """Have the kernel send SIGKILL, which unlike SIGALRM also ends a process that is stopped."""
    library = ctypes.CDLL("librt.so.1", use_errno=True)
    timer = ctypes.c_void_p()
    event = struct.pack("Pi", 0, signal.SIGKILL).ljust(64, b"\0")
    due = struct.pack("4l", 0, 0, *divmod(int(seconds * 1e9) + 1, 10**9))
    failed = library.timer_create(time.CLOCK_BOOTTIME, event, ctypes.byref(timer))
    if failed or library.timer_settime(timer, 0, due, None):
        raise OSError(f"no timer for the limit: {os.strerror(ctypes.get_errno())}")


def _threads(pid: int) -> list[int]:
    try:
        return [int(name) for name in os.listdir(f"/proc/{pid}/task")]
    except FileNotFoundError, ProcessLookupError:
        return []


def _state(thread: int) -> bytes:
    try:
        with open(f"/proc/{thread}/task/{thread}/stat", "rb") as file:
            return file.read().rpartition(b") ")[2][:1]
    except OSError:
        return b"X"


def _stop(threads: set[int]) -> None:
    for thread in threads:
        if _libc.ptrace(_PTRACE_SEIZE, thread, None, None) == 0:
            _libc.ptrace(_PTRACE_INTERRUPT, thread, None, None)
        elif _state(thread) not in b"ZX":
            causes = "a debugger is attached to it, or this machine restricts ptrace(2)"
            raise OSError(f"process {thread}: {os.strerror(ctypes.get_errno())}; {causes}")
    deadline = time.monotonic() + _CALLS_S
    for thread in threads:
        while _state(thread) not in b"tZX" and time.monotonic() < deadline:
            time.sleep(0.001)


def main() -> None:
    """Answer requests until the input ends."""
    stopped: set[int] = set()
    try:
        for number, line in enumerate(sys.stdin):
            if number == 0:
                _die_after(float(sys.argv[1]))
            new = {thread for pid in line.split() for thread in _threads(int(pid))} - stopped
            _stop(new)
            stopped |= new
            print(len(new), flush=True)
    except OSError as error:
        print(error, flush=True)


if __name__ == "__main__":
    main()
