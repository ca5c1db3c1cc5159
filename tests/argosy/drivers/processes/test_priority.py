"""An ordinary user who runs the host with a low priority cannot return to 0."""

from __future__ import annotations

import errno
from contextlib import nullcontext

import msgspec
import pytest

from argosy.drivers.shim import child
from argosy_core.rules.unitfile import execution, parser


@pytest.mark.parametrize(("line", "fails"), [("", False), ("Nice=0", True), ("Nice=-5", True)])
def test_only_a_priority_that_the_file_sets_must_be_applied(line, fails, monkeypatch, tmp_path):
    def refuse(*_):
        raise PermissionError(errno.EACCES, "Permission denied")

    monkeypatch.setattr(child.os, "getpriority", lambda *_: 1)
    monkeypatch.setattr(child.os, "setpriority", refuse)
    monkeypatch.setattr(child, "open", lambda *_: (tmp_path / "oom_score_adj").open("w"), raising=False)
    spec, _ = parser.load("plain.service", f"[Service]\nExecStart=/bin/sleep infinity\n{line}\n")
    command = msgspec.to_builtins(execution.arguments(spec, spec.exec_start[0], True, ""))
    with pytest.raises(child.SetupError, match="Nice: Permission denied") if fails else nullcontext():
        child.set_limits(command)
    assert command["nice"] == spec.nice
