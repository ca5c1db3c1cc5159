"""``unit logs`` with large logs, units that move, and lost machines."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from ...waiting import wait_until
from ..cluster import STAYS, Cluster, argosy_command, environment


def counting(count: int, width: int = 60) -> str:
    """A unit that prints the given number of numbered lines."""
    command = f"/usr/bin/seq -f %%0{width}.0f {count}"
    return f"[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart={command}\n[X-Argosy]\n{STAYS}\n"


def await_line(cluster: Cluster, unit: str, number: int) -> None:
    wait_until("its last line", lambda: [text.lstrip("0") for text in cluster.log(unit, 1)] == [str(number)], 120)


def numbers_in(output: str) -> list[int]:
    return [int(row.rpartition(" ")[2]) for row in output.splitlines()]


@contextmanager
def following(cluster: Cluster, *words: str) -> Iterator[Callable[[], list[str]]]:
    """Run ``unit logs -f``; yields a view of the lines that it has printed."""
    path = cluster.home / "followed"
    command = [argosy_command(), "--context", str(cluster.context), "unit", "logs", "-f", "--json", *words]
    with path.open("w") as out, subprocess.Popen(command, env=environment(cluster.home), stdout=out) as process:
        try:
            yield lambda: [json.loads(row)["text"] for row in path.read_text().split("\n")[:-1]]
        finally:
            process.kill()


def run_on(cluster: Cluster, unit: str, machine: str) -> None:
    """Let a unit leave its machine, and say its name on another."""
    if cluster.rows(unit):
        cluster.ok("unit", "unload", unit)
    say = "ExecStart=/bin/sh -c 'echo on $$ARGOSY_MACHINE; exec sleep 1000'"
    machine_id = next(row["id"] for row in cluster.ask("machine.list") if row["name"] == machine)
    cluster.submit(unit, f"[Service]\n{say}\n[X-Fleet]\nMachineID={machine_id}\n")
    cluster.start(unit)
    wait_until("its line", lambda: cluster.log(unit, 1) == [f"on {machine}"])


def test_all_prints_every_line_of_a_large_log(cluster: Cluster) -> None:
    cluster.submit("large", counting(120_000))
    cluster.start("large")
    await_line(cluster, "large", 120_000)
    done = cluster.argosy("unit", "logs", "--all", "large")
    assert (done.returncode, done.stderr) == (0, "")
    assert numbers_in(done.stdout) == list(range(1, 120_001))


def test_the_last_lines_of_several_large_logs_fit_into_an_answer(cluster: Cluster) -> None:
    units = [f"wide@{number}" for number in range(5)]
    cluster.submit("wide@", counting(1000, 4000))
    cluster.start(*units)
    for unit in units:
        await_line(cluster, unit, 1000)
    done = cluster.argosy("unit", "logs", "--lines", "1000", "wide@")
    assert done.returncode == 0 and done.stderr.count("lines fit into one answer") == 5
    assert len(cluster.json("unit", "logs", "--all", "wide@")) == 5000


def test_all_says_what_was_rotated_away(cluster: Cluster) -> None:
    cluster.submit("rotated", counting(11_000, 4000))
    cluster.start("rotated")
    await_line(cluster, "rotated", 11_000)
    done = cluster.argosy("unit", "logs", "--all", "rotated")
    found = numbers_in(done.stdout)
    assert found[0] > 1 and found == list(range(found[0], 11_001))
    assert done.returncode == 0 and done.stderr.count("were rotated away") == 1


def test_logs_follow_a_unit_over_its_machines_and_name_a_lost_one(cluster: Cluster) -> None:
    """It comes last: the cluster loses a machine."""
    run_on(cluster, "roaming", "m1")
    with following(cluster, "roaming") as printed:
        wait_until("the first line", printed)
        run_on(cluster, "roaming", "m3")
        wait_until("the line on the next machine", lambda: printed() == ["on m1", "on m3"])
    run_on(cluster, "roaming", "m1")
    assert [row["text"] for row in cluster.json("unit", "logs", "--all", "roaming")] == ["on m1", "on m3", "on m1"]
    cluster.local("kill", "m3")
    wait_until("it is lost", lambda: cluster.states()["m3"] == "lost")
    done = cluster.argosy("unit", "logs", "--all", "roaming")
    assert (done.returncode, done.stdout.count("on m1")) == (0, 2)
    assert "m3" in done.stderr and "lost" in done.stderr
