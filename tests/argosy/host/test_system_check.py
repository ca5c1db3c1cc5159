"""The check for a damaged system partition."""

from __future__ import annotations

import asyncio
from unittest.mock import Mock

import pytest

from argosy.drivers.slots import verity
from argosy.host import self_check


def test_damage_is_reported_once_and_a_failed_check_is_repeated(monkeypatch: pytest.MonkeyPatch) -> None:
    is_damaged, problems = Mock(side_effect=[False, OSError("no dmsetup"), True]), Mock()
    monkeypatch.setattr(self_check, "SYSTEM_CHECK_S", 0)
    monkeypatch.setattr(verity, "is_damaged", is_damaged)
    check = self_check.SystemCheck()
    asyncio.run(check.run(problems))
    assert (check.is_damaged, is_damaged.call_count) == (True, 3)
    [report] = problems.report.call_args_list
    assert report.args[1].startswith("system damaged")
