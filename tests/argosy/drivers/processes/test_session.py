"""The pipes of a session with a process."""

from __future__ import annotations

import asyncio
import os
from contextlib import closing
from pathlib import Path

from argosy.drivers.processes.session import ProcessSession


def test_input_that_ends_at_once_keeps_its_writer_until_the_command_has_the_pipe(tmp_path: Path) -> None:
    """Without a writer, the open(2) of systemd would block for ever."""
    with closing(asyncio.new_event_loop()) as loop:
        session = ProcessSession(loop, tmp_path, "s", None, lambda: None, lambda _: None)
        session.end_input()
        with closing(session), open(os.open(tmp_path / "s.stdin", os.O_RDONLY | os.O_NONBLOCK), "rb", 0) as pipe:
            assert pipe.read(1) is None
            session.begun()
            assert pipe.read(1) == b""
