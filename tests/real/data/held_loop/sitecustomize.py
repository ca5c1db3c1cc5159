"""With this folder in PYTHONPATH, SIGUSR1 holds the event loop of a host for as long as ``HELD_LOOP_DIR/PID`` exists.

If that is a regular file, the loop computes.  If it is a named pipe, the loop is blocked until a writer opens it.
"""

import os
import signal


def _hold():
    path = f"{os.environ['HELD_LOOP_DIR']}/{os.getpid()}"
    open(path).close()
    while os.path.isfile(path):
        sum(number for number in range(100_000))


def _on_signal(*_):
    import asyncio

    asyncio.get_running_loop().call_soon_threadsafe(_hold)


signal.signal(signal.SIGUSR1, _on_signal)
