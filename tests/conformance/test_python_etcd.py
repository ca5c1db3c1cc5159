"""python-etcd's integration tests: a client of the v2 API, clusters of three, members that are killed."""

from __future__ import annotations

import shutil
from pathlib import Path

from . import environment, suite
from .python_etcd import PLUGIN, SUITE, TESTS, ports_are_free


def test_python_etcd_cannot_tell_us_from_etcd(tmp_path: Path) -> None:
    """All seventeen, unchanged; only its helper waits until the servers are ready."""
    ports_are_free()
    plugins = tmp_path / "plugins"
    plugins.mkdir()
    shutil.copy(Path(__file__).with_name(f"{PLUGIN}.py"), plugins)
    variables = environment.variables(tmp_path, PYTHONPATH=str(plugins))
    verdict = suite.run(SUITE, tmp_path, variables, environment.REQUIREMENTS, "-p", PLUGIN)
    suite.assert_all_passed(verdict, TESTS)
