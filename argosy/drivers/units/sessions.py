"""What all sessions of operators inside a unit share: bounded buffers for input and output, and the exit status.

Output is read no faster than it is fetched. ``../processes/session.py`` and ``../containers/access/session.py`` connect
a session to its command.
"""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Callable

from argosy_core.rules import workloads

#: Output that waits to be fetched, and input that waits to be read, in bytes of one session.
OUTPUT_BYTES_MAX = 256 * 1024
INPUT_BYTES_MAX = 1024 * 1024
#: Bytes of one read.
READ_BYTES = 64 * 1024
STDOUT = "stdout"
STDERR = "stderr"


class UnitSession(workloads.Session):
    """The buffers and the exit status of a session.  Its methods run on the event loop."""

    needs_shim = False
    input_bytes_max = INPUT_BYTES_MAX
    output_bytes_max = OUTPUT_BYTES_MAX

    def __init__(self, on_news: Callable[[], None]) -> None:
        self._on_news = on_news
        self._output: list[tuple[str, bytes]] = []
        self._output_bytes = 0
        self._backlog = b""  # input that the command has not read
        self.code: int | None = None
        self.error = ""

    def fetch(self) -> list[tuple[str, bytes]]:
        out = self._output
        self._output = []
        self._output_bytes = 0
        self._resume_reading()
        return out

    @property
    def has_news(self) -> bool:
        return bool(self._output) or self.code is not None

    def begun(self) -> None:
        """The command has started; only the session of a process reacts to that."""

    def ended(self, code: int, error: str = "") -> None:
        if self.code is None:
            self.code = code
            self.error = error
            self._on_news()

    def write(self, data: bytes) -> None:
        if len(self._backlog) + len(data) > self.input_bytes_max:
            raise BufferError(
                f"input_bytes_max: the command is not reading its input, and {self.input_bytes_max} bytes are buffered"
            )
        self._backlog += data
        self._flush_input()

    def _add_output(self, stream: str, data: bytes) -> None:
        self._output.append((stream, data))
        self._output_bytes += len(data)
        self._on_news()

    @property
    def _is_full(self) -> bool:
        return self._output_bytes >= self.output_bytes_max

    @abstractmethod
    def _resume_reading(self) -> None:
        """Read output again, now that the buffer has space."""

    @abstractmethod
    def _flush_input(self) -> None:
        """Write as much of the backlog as the command takes now, and the rest later."""
