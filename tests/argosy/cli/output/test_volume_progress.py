"""What the command line shows of a move or restore, and how it ends."""

from __future__ import annotations

import itertools
from types import SimpleNamespace

import pytest
from click.testing import CliRunner

from argosy.cli.commands.volume import volume
from argosy.cli.session import ClientSession
from transport.client import UnreachableError

from .test_terminal import run

ROW = {"id": "1", "volume": "pgdata", "machine": "m2"}
COPYING = {**ROW, "phase": "copying", "activity": "copying", "summary": "move to m2: copying", "total_bytes": 2_000_000}
DONE = {**ROW, "phase": "done", "volumes": ["logs", "pgdata"]}


def move(monkeypatch: pytest.MonkeyPatch, *answers: object, timeout: float = 600.0):
    """The cluster gives these answers, and then repeats the last one."""
    left = list(answers)

    def ask(self, verb, timeout=None, **args):
        if verb == "ingress.interruptions":
            return []
        answer = left.pop(0) if len(left) > 1 else left[0]
        if isinstance(answer, Exception):
            raise answer
        return answer

    monkeypatch.setattr(ClientSession, "try_ask", ask)
    monkeypatch.setattr("argosy.cli.output.volume_progress.POLL_S", 0.0)
    return CliRunner().invoke(volume, ["move", "pgdata", "m2"], obj=ClientSession(timeout=timeout))


def test_a_pipe_gets_a_line_for_each_phase_although_a_host_fails(monkeypatch: pytest.MonkeyPatch) -> None:
    done = move(monkeypatch, COPYING, UnreachableError("gone"), COPYING, {**DONE, "starting": ["db"]}, DONE)
    assert (done.exit_code, done.stdout) == (0, "pgdata is on m2\nlogs is on m2\n")
    assert done.stderr == "pgdata: copying\npgdata: starting the units\n"


def test_a_terminal_gets_a_bar() -> None:
    answers = {"volume.start-move": COPYING, "volume.operation": DONE, "ingress.interruptions": []}
    said = run(["volume", "move", "pgdata", "m2"], True, answers)
    assert "Traceback" not in said
    assert "pgdata: copying" in said and "0.0/2.0 MB" in said and "\\x1b" not in said


def test_a_timeout_says_that_the_cluster_goes_on(monkeypatch: pytest.MonkeyPatch) -> None:
    done = move(monkeypatch, COPYING, timeout=0.01)
    assert done.exit_code == 4 and "the cluster goes on" in done.stderr and "volume cancel pgdata" in done.stderr


def test_a_copy_that_advances_is_never_called_stalled_and_a_pipe_learns_how_far_it_is(monkeypatch) -> None:
    """Comparing files adds no bytes."""
    clock = itertools.count(step=5)
    for module in ("argosy.cli.output.volume_progress", "argosy.cli.following"):
        monkeypatch.setattr(f"{module}.time", SimpleNamespace(monotonic=lambda: next(clock), sleep=lambda _: None))
    late = {
        **COPYING,
        "phase": "switching",
        "summary": "1M of 2M, 1K/s, 0:17:04 left",
        "rate": 1024,
        "may_cancel": False,
    }
    done = move(monkeypatch, *({**late, "advanced": float(second)} for second in range(20)), DONE, timeout=60)
    assert done.exit_code == 0 and "pgdata: 1M of 2M, 1K/s, 0:17:04 left" in done.stderr
    stalled = move(monkeypatch, late, timeout=60)
    assert stalled.exit_code == 4 and "no progress for 60 s" in stalled.stderr and "cancel" not in stalled.stderr


@pytest.mark.parametrize(
    ("end", "said"),
    [
        ({**ROW, "phase": "failed", "summary": "move to m2 failed: m2 was lost"}, "m2 was lost; the data is unchanged"),
        ({**DONE, "failing": ["db.service: failed"]}, "not running: db.service: failed"),
    ],
)
def test_a_failure_of_the_move_or_of_a_unit_is_no_success(
    monkeypatch: pytest.MonkeyPatch, end: dict, said: str
) -> None:
    done = move(monkeypatch, COPYING, end)
    assert done.exit_code == 1 and said in done.stderr
