"""Each read of a container's output continues the one before it."""

from __future__ import annotations

from contextlib import closing
from pathlib import Path
from unittest.mock import MagicMock, Mock

from argosy.drivers.containers.engine.log import Tail
from argosy.drivers.containers.engine.log_lines import LINE_BYTES_MAX, PIECE_BYTES, ErrorFrame, whole_lines

STAMP = b"2026-01-01T12:00:00.000000000Z "
LATER = b"2026-01-01T12:00:01.000000000Z "
FULL = b"x" * PIECE_BYTES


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


def test_an_unfinished_line_waits_for_its_end_and_is_copied_once(tmp_path: Path) -> None:
    frames = [STAMP + FULL, ErrorFrame(LATER + b"between\n")]
    client = Mock()
    client.logs.return_value = MagicMock(__iter__=lambda _: iter(frames))
    engine = Mock(call=lambda _, work: work(client))
    with closing(Tail(engine, tmp_path, "container", None)) as tail:
        assert tail.read(follow=False)
        frames += [STAMP + b"end\n", LATER + FULL]
        assert tail.read(follow=False)
    for _ in range(2):
        with closing(Tail(engine, tmp_path, "container", tail.begun)) as successor:
            successor.has_ended = True
            assert successor.read(follow=False)
    assert (tmp_path / "log").read_bytes().split()[1::2] == [b"between", FULL + b"end", FULL]


def test_a_line_is_divided_only_beyond_the_limit() -> None:
    pieces = [STAMP + FULL] * (LINE_BYTES_MAX // PIECE_BYTES)
    lines = whole_lines([*pieces, STAMP + b"\n", *pieces, LATER + b"rest\n"], has_ended=False)
    assert [len(text) for _, text in lines] == [LINE_BYTES_MAX, LINE_BYTES_MAX, len("rest")]


def test_the_output_of_a_terminal_is_put_together_into_lines() -> None:
    frames = [bytes([byte]) for byte in b"1 a\r\n2 b\r\n3 c"]
    assert list(whole_lines(frames, has_ended=False)) == [(b"1", b"a"), (b"2", b"b")]
    assert list(whole_lines(frames, has_ended=True))[2:] == [(b"3", b"c")]
