"""A plugin of pytest that compares the run of a whole target with the table of durations.

It only reports, because the outcome of a run must not depend on the machine's speed.
"""

from __future__ import annotations

from pathlib import Path

import pytest

from . import durations, results
from .targets import Target

_NAMED_MAX = 20


def report(record: Path, known: dict[str, durations.Duration]) -> list[str]:
    """Return the lines about a record; there are none unless it is that of a whole target."""
    ran = results.read(record)
    if record.stem not in tuple(Target) or results.COMPLETE not in ran:
        return []
    tests = list(ran.values())
    recorded_s = sum(duration.cpu_s for duration in known.values() if duration.target == record.stem)
    lines = [f"CPU time in the table's units: {durations.total_s(tests, known):.0f} s; recorded: {recorded_s:.0f} s"]
    missing = list(durations.unrecorded(tests, known).items())
    if missing:
        lines.append(f"expensive tests without a row: {len(missing)}; `make durations` records them")
    return lines + [f"{cpu_s:6.1f} s  {test}" for test, cpu_s in missing[:_NAMED_MAX]]


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> None:
    if config.option.results:
        for line in report(config.option.results, durations.read()):
            terminalreporter.write_line(line)
