"""Hooks are read from the labels of a container, which also has the labels of its image."""

from __future__ import annotations

import asyncio
import json
from unittest.mock import AsyncMock, Mock

import pytest

from actors.unit.drivers import driver_of
from argosy.drivers.containers.handle import ContainerHandle
from argosy_core.rules.service_types import Run
from argosy_core.rules.unitfile import dialect, parser
from argosy_core.rules.workloads import Failed


@pytest.mark.parametrize("is_granted", [False, True])
def test_a_label_makes_a_hook_privileged_only_if_the_unit_file_allows_it(is_granted):
    hook = json.dumps({"command": ["flush"], "privileged": is_granted})
    spec = parser.load("web.service", dialect.marked(f"[Container]\nImage=a:1\nPreStop={hook}\n"))[0]
    command = driver_of(spec).command(Mock(), Run("stop.0", spec.exec_stop[0]), Mock())
    handle = Mock()
    handle._context.variables = {}
    handle._current.labels = {command.hook: json.dumps({"command": ["flush"], "privileged": True})}
    handle._calls.stream = AsyncMock(side_effect=lambda work: work())
    handle._engine.run_inside.return_value = b"", 0

    asyncio.run(ContainerHandle._run_inside(handle, "stop.0", command))

    _, argv, *_, options = handle._engine.run_inside.call_args.args
    assert (argv, options.is_privileged) == (["flush"], is_granted)


def test_a_label_that_is_no_hook_fails_the_step():
    text = '[Container]\nImage=a:1\nPreStop={"command": ["flush"]}\n'
    spec = parser.load("web.service", dialect.marked(text))[0]
    command = driver_of(spec).command(Mock(), Run("stop.0", spec.exec_stop[0]), Mock())
    handle = Mock()
    handle._current.labels = {command.hook: "flush"}

    asyncio.run(ContainerHandle._run_inside(handle, "stop.0", command))

    (report,) = handle._report.call_args.args
    assert isinstance(report, Failed)
    assert not handle._engine.run_inside.called
