"""A plugin of pytest that writes a line of JSON for each test as soon as it ends, and can resume a run from them."""

from __future__ import annotations

import subprocess
from collections.abc import Generator
from contextlib import suppress
from pathlib import Path
from typing import Any

import msgspec
import pytest

from transport.client import ClientTimeout

from ..waiting import Timeout
from .cpu import CpuClock

#: The name in the last line of a run that has reached all of its tests.
COMPLETE = "(complete)"
#: The tests that have passed in the run which this one resumes.
PASSED = pytest.StashKey[set[str]]()
_TIMEOUTS = (Timeout, TimeoutError, ClientTimeout, subprocess.TimeoutExpired)
#: A test has the worst outcome of its setup, call and teardown.
_OUTCOMES = ("passed", "skipped", "timeout", "failed")


class Result(msgspec.Struct, omit_defaults=True):
    test: str
    outcome: str
    wall_s: float = 0.0
    cpu_s: float = 0.0
    failure: str = ""
    #: What was tested, as ``git describe`` names it.
    commit: str = ""
    #: Whether it takes turns with other tests on one worker, and so may build on them.
    is_grouped: bool = False


def read(path: Path) -> dict[str, Result]:
    """The latest result of each test."""
    found = {}
    for line in path.read_bytes().splitlines() if path.exists() else ():
        with suppress(msgspec.DecodeError):  # the run was killed within this line
            result = msgspec.json.decode(line, type=Result)
            found[result.test] = result
    return found


def is_timeout(error: BaseException) -> bool:
    """Whether time ran out, and not while the test cleaned up after a failed assertion."""
    earlier: BaseException | None = error
    while earlier is not None:
        if isinstance(earlier, (AssertionError, pytest.fail.Exception)) and not isinstance(earlier, Timeout):
            return False
        earlier = earlier.__context__
    return isinstance(error, _TIMEOUTS)


def _commit() -> str:
    """Empty outside a repository, and on a booted machine without git."""
    command = ["git", "--no-optional-locks", "-C", str(Path(__file__).parent), "describe", "--always", "--dirty"]
    try:
        return subprocess.run(command, capture_output=True, text=True, check=False).stdout.strip()
    except FileNotFoundError:
        return ""


def add_options(parser: pytest.Parser) -> None:
    parser.addoption("--results", type=Path, help="the record of this run; default: .pytest_cache/d/results/last.jsonl")
    parser.addoption("--resume", action="store_true", help="leave out the tests that have passed in that record")


def pytest_sessionstart(session: pytest.Session) -> None:
    config = session.config
    if hasattr(config, "workerinput"):
        config.stash[PASSED] = set(config.workerinput.get("passed", ()))
        config.pluginmanager.register(Meter())
    elif not config.option.collectonly and (config.option.results or hasattr(config, "cache")):
        path = config.option.results or config.cache.mkdir("results") / "last.jsonl"
        recorder = Recorder(path.absolute(), config.option.resume)
        config.pluginmanager.register(recorder)
        if not config.pluginmanager.has_plugin("dsession"):
            config.stash[PASSED] = recorder.passed
            config.pluginmanager.register(Meter())


class Meter:
    """Runs where the tests do, and adds to their reports what only that process knows."""

    def __init__(self) -> None:
        self._clock = CpuClock()
        self._began = 0.0

    def pytest_runtest_logstart(self) -> None:
        self._began = self._clock.seconds()

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(
        self, item: pytest.Item, call: pytest.CallInfo[None]
    ) -> Generator[None, Any, pytest.TestReport]:
        report = yield
        report.cpu_s = round(self._clock.seconds() - self._began, 3)
        report.is_grouped = item.get_closest_marker("xdist_group") is not None
        report.is_timeout = call.excinfo is not None and is_timeout(call.excinfo.value)
        return report


class Recorder:
    """Runs in the main process, and writes the file."""

    def __init__(self, path: Path, resumes: bool) -> None:
        kept = [one for one in read(path).values() if one.outcome == "passed" and one.test != COMPLETE] * resumes
        self.passed = {one.test for one in kept}
        self._path = path
        self._running: dict[str, Result] = {}
        self._ended = 0
        self._commit = _commit()
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(msgspec.json.Encoder().encode_lines(kept))

    @pytest.hookimpl(optionalhook=True)
    def pytest_configure_node(self, node: Any) -> None:
        node.workerinput["passed"] = list(self.passed)

    def pytest_collectreport(self, report: pytest.CollectReport) -> None:
        if report.failed:
            self._write(Result(report.nodeid, "failed", failure=report.longreprtext))

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        result = self._running.setdefault(report.nodeid, Result(report.nodeid, "passed"))
        outcome = "timeout" if report.failed and getattr(report, "is_timeout", False) else report.outcome
        result.outcome = max(result.outcome, outcome, key=_OUTCOMES.index)
        result.wall_s = round(result.wall_s + report.duration, 3)
        result.cpu_s = getattr(report, "cpu_s", 0.0)  # a crashed worker reports none
        result.is_grouped = getattr(report, "is_grouped", False)
        if report.failed:
            text = "\n".join([report.longreprtext, *map("\n".join, report.sections), ""])
            result.failure += text.encode(errors="replace").decode()
        if report.when not in ("setup", "call"):
            self._ended += 1
            self._write(self._running.pop(report.nodeid))

    @pytest.hookimpl(trylast=True)
    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        if self.passed and session.exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED:
            session.exitstatus = pytest.ExitCode.OK
        if session.exitstatus <= pytest.ExitCode.TESTS_FAILED and self._ended >= session.testscollected:
            self._write(Result(COMPLETE, "passed"))

    def _write(self, result: Result) -> None:
        result.commit = self._commit
        with self._path.open("ab") as file:
            file.write(msgspec.json.encode(result) + b"\n")
