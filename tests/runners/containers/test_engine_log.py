"""Each read of a container's output continues the one before it."""

from __future__ import annotations

from contextlib import closing
from pathlib import Path
from unittest.mock import MagicMock, Mock

from runners.containers.engine_log import Tail


def test_a_line_is_copied_once_after_the_clock_was_set_back(tmp_path: Path) -> None:
    frames = [b"2026-01-01T12:00:00.000000000Z before\n"]
    client = Mock()
    client.logs.return_value = MagicMock(__iter__=lambda _: iter(frames))
    with closing(Tail(Mock(call=lambda _, work: work(client)), tmp_path, "container", None)) as tail:
        assert tail.read(follow=False)
        frames.append(b"2026-01-01T11:00:00.000000000Z after\n")
        assert tail.read(follow=False)
        assert "since" not in client.logs.call_args.kwargs  # The engine would leave the line out.
        assert tail.read(follow=False)
    assert (tmp_path / "log").read_text().split()[1::2] == ["before", "after"]
