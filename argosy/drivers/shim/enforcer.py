"""Enforces the fence for a shim's processes, also while the shim waits for the disk with its log or its state."""

import signal
import threading
import time
from collections import deque
from collections.abc import Callable

from ..fence import Fence

#: Seconds between two reads of an expired lease while nothing runs.  A new lease leaves 0.8 s until the kill at least.
_EXPIRED_POLL_S = 0.5
_STACK_BYTES = 256 * 1024


class Enforcer:
    """The shim checks after each of its turns, and a thread checks at each deadline.  Neither uses a file for that."""

    def __init__(self, fence: Fence, is_empty: Callable[[], bool], send: Callable[[int], None]) -> None:
        """``send`` signals all processes of the unit."""
        #: what the fence has done, for the shim to log
        self.notes: deque[str] = deque(maxlen=16)
        self._fence = fence
        self._is_empty = is_empty
        self._send = send
        self._lock = threading.Lock()

    def start(self) -> None:
        """Start the thread.  At the limit of tasks there is none, and the shim's own checks remain."""
        threading.stack_size(_STACK_BYTES)
        mask = signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())  # the thread inherits it
        try:
            threading.Thread(target=self._run, name="fence", daemon=True).start()
        except RuntimeError as error:
            self.notes.append(f"the fence has no thread, and waits if the disk stalls: {error}")
        finally:
            signal.pthread_sigmask(signal.SIG_SETMASK, mask)
        self._fence.pin()

    def check(self) -> None:
        """Signal the unit if that is due."""
        with self._lock:
            if not self._fence.is_on or self._is_empty():
                self._fence.rearm()
                return
            number, text = self._fence.check()
            if text:
                self.notes.append(text)
            if number:
                self._send(number)

    def end_run(self) -> dict[str, bool]:
        """No process is left; returns the fence's mark for the event that reports it."""
        with self._lock:
            mark = self._fence.mark()
            self._fence.signalled = False
        return mark

    def _run(self) -> None:
        while True:
            is_idle = self._is_empty() and self._fence.is_over()
            time.sleep(_EXPIRED_POLL_S if is_idle else self._fence.timeout())
            try:
                self.check()
            except OSError, MemoryError:
                continue  # SIGKILL is repeated
