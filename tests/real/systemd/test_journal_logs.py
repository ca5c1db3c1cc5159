"""``unit logs`` where systemd runs the units.  The last test boots such a machine, and runs the others there."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from argosy.drivers.shim.log import open_log

from ...waiting import wait_until
from ..booted import ROOT, Booted
from ..cluster import STAYS, Cluster
from ..units.test_unit_logs import await_line, counting, following, numbers_in
from .test_systemd_units import here, machine, there  # noqa: F401 - a fixture

# ruff: noqa: F811 - the fixture is an argument


def talker(path: Path, keys: str = "") -> str:
    """A unit that prints what is added to a file."""
    path.touch()
    return f"[Service]\nExecStart=/usr/bin/tail -n +1 -s 0.1 -f {path}\n{keys}\n[X-Argosy]\n{STAYS}\n"


def say(path: Path, text: str) -> None:
    with path.open("a") as file:
        print(text, file=file)


@there
@pytest.mark.parametrize("count", ["0", "10"])
def test_following_begins_with_an_empty_page(machine: Cluster, tmp_path: Path, count: str) -> None:
    unit, said = f"quiet{count}", tmp_path / "said"
    machine.submit(unit, talker(said))
    machine.start(unit)
    (empty,) = machine.ask("unit.logs", units=[unit], lines=int(count))["streams"]
    with following(machine, "--lines", count, unit) as printed:
        wait_until("a line", lambda: say(said, "hello") or "hello" in printed())
    (page,) = machine.ask("unit.logs", after={empty["source"]: empty["position"]})["streams"]
    assert page["lines"][0][1] == "hello"


@there
def test_a_log_of_18_megabytes_is_printed(machine: Cluster) -> None:
    machine.submit("large", counting(4500, 4000))
    machine.start("large")
    await_line(machine, "large", 4500)
    done = machine.argosy("unit", "logs", "--all", "large")
    assert (done.returncode, done.stderr) == (0, "")
    assert numbers_in(done.stdout) == list(range(1, 4501))
    done = machine.argosy("unit", "logs", "--lines", "5000", "large")
    assert numbers_in(done.stdout)[-1] == 4500 and "fit into one answer" in done.stderr


@there
def test_a_burst_is_not_cut_by_the_default_rate_limit(machine: Cluster) -> None:
    machine.submit("burst", counting(60_000, 8))
    machine.start("burst")
    await_line(machine, "burst", 60_000)
    assert numbers_in(machine.ok("unit", "logs", "--all", "burst")) == list(range(1, 60_001))
    assert numbers_in(machine.ok("unit", "logs", "--grep", "^0*[1-3]0000$", "burst")) == [10_000, 20_000, 30_000]
    (line,) = machine.json("unit", "logs", "--grep", "^0+59000$", "--lines", "1", "burst")
    earlier = machine.json("unit", "logs", "--until", f"@{line['time']}", "--lines", "3000", "burst")
    assert line in earlier and earlier[-1]["time"] == line["time"]


@there
def test_a_rate_limit_of_the_unit_leaves_a_marker(machine: Cluster, tmp_path: Path) -> None:
    said = tmp_path / "said"
    machine.submit("limited", talker(said, "LogRateLimitIntervalSec=1s\nLogRateLimitBurst=5"))
    machine.start("limited")

    def is_marked() -> bool:
        say(said, "\n".join(["more"] * 100))
        return any(text.endswith("dropped by the journal's rate limit") for text in machine.log("limited"))

    wait_until("a marker", is_marked)


@there
def test_the_log_of_a_container_is_read_from_its_files(machine: Cluster) -> None:
    """No engine runs here, so the test writes the log as Argosy does for a container."""
    machine.submit("boxed", "[Service]\nExecStart=/bin/true\n")
    folder = machine.dir / "m1" / "units" / "boxed.service"
    folder.mkdir()
    open_log(str(folder)).feed(b"from the engine\n")
    assert machine.log("boxed") == ["from the engine"]


@there
def test_readers_are_notified_of_journal_rotation(machine: Cluster, tmp_path: Path) -> None:
    said = tmp_path / "said"
    machine.submit("old", talker(said))
    machine.start("old")
    say(said, "before")
    wait_until("its line", lambda: machine.log("old") == ["before"])
    (first,) = machine.ask("unit.logs", units=["old"])["streams"]
    subprocess.run(["journalctl", "--rotate", "--vacuum-size=1"], check=True, capture_output=True)
    say(said, "after")
    wait_until("its next line", lambda: machine.log("old") == ["after"])
    assert "were rotated away by the journal" in machine.argosy("unit", "logs", "--all", "old").stderr
    (page,) = machine.ask("unit.logs", after={first["source"]: first["position"]})["streams"]
    assert [text for _, text, _ in page["lines"]] == ["after"] and "rotated away" in page["error"]


@here
def test_the_tests_of_this_file_pass_where_systemd_runs_units(tmp_path: Path) -> None:
    (tmp_path / "shared").mkdir()
    booted = Booted(tmp_path, tmp_path / "shared")
    options = ("-p", "no:cacheprovider", "--basetemp=/tmp/tests", "-m", there.name)
    command = (sys.executable, "-m", "pytest", *options, str(Path(__file__).relative_to(ROOT)))
    try:
        booted.start()
        done = booted.run(*command, timeout=600)
    finally:
        booted.end()
    assert done.returncode == 0, done.stdout + done.stderr
