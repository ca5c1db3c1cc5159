"""A plugin of pytest that writes a line of JSON for each test as soon as it ends, and can resume a run from them."""

from __future__ import annotations

import hashlib
import os
import stat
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
#: The outcome in that line if some results come from other source code.
MIXED = "mixed"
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
    #: A digest of the source code at the start of its run.  It is empty if that code is unknown.
    source: str = ""
    #: In the last line of a run, the number of its results that come from other source code.
    from_other_source: int = 0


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


def _git(root: Path, *words: str) -> str:
    """Return the output of git.  It is empty outside a repository, and on a booted machine without git."""
    try:
        done = subprocess.run(["git", "--no-optional-locks", "-C", root, *words], capture_output=True, check=True)
    except FileNotFoundError, subprocess.CalledProcessError:
        return ""
    return os.fsdecode(done.stdout)


def _source(root: Path, record: Path) -> str:
    """Return a digest of the files that git does not ignore, except the record, or an empty string if they are unknown.

    A commit's name would not do: it is the same for all uncommitted changes, and another one once they are committed.
    """
    names = _git(root, "ls-files", "-z", "--cached", "--others", "--exclude-standard").split("\0")[:-1]
    digest = hashlib.sha256()
    try:
        for name in sorted(set(names)):
            if (path := root / name) != record and (content := _content(path)):
                digest.update(os.fsencode(name) + b"\0" + hashlib.sha256(content).digest())
    except OSError:
        return ""
    return digest.hexdigest()[:16] if names else ""


def _content(path: Path) -> bytes:
    """Return the kind and the content of a file or a link.  Anything else has none, such as a deleted file."""
    if path.is_symlink():
        return b"link " + os.fsencode(path.readlink())
    if path.is_file():
        return (b"program " if path.stat().st_mode & stat.S_IXUSR else b"file ") + path.read_bytes()
    return b""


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
        recorder = Recorder(path.resolve(), config.rootpath.resolve(), config.option.resume)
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

    def __init__(self, path: Path, root: Path, resumes: bool) -> None:
        kept = [one for one in read(path).values() if one.outcome == "passed" and one.test != COMPLETE] * resumes
        self.passed = {one.test for one in kept}
        self._path = path
        self._running: dict[str, Result] = {}
        self._ended = 0
        self._resumes = resumes
        self._commit = _git(root, "describe", "--always", "--dirty").strip()
        self._source = _source(root, path)
        #: For each test in the record, whether its latest result comes from other source code.
        self._is_other = {one.test: not one.source or one.source != self._source for one in kept}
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
            others = sum(self._is_other.values())
            self._write(Result(COMPLETE, MIXED if others else "passed", from_other_source=others))

    def pytest_unconfigure(self, config: pytest.Config) -> None:
        """Say where the results of a resumed run come from.  Only this hook follows the summary of pytest."""
        if self._resumes and (terminal := config.pluginmanager.get_plugin("terminalreporter")):
            others = sum(self._is_other.values())
            line = f"{MIXED if others else 'resumed'} run: {others} of {len(self._is_other)} results from other source code"
            terminal.write_line(line, yellow=bool(others))

    def _write(self, result: Result) -> None:
        result.commit = self._commit
        result.source = self._source
        if result.test != COMPLETE:
            self._is_other[result.test] = False
        with self._path.open("ab") as file:
            file.write(msgspec.json.encode(result) + b"\n")
