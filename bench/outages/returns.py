"""A voter is without power for a minute: how long from its start until it holds its lease."""

from __future__ import annotations

import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from threading import Event

from tests.real.namespaces import Apart, missing, voters_apart

from ..lab import Lab, MissingError
from ..table import Row
from ..waiting import until

GOAL_S = 2.0
#: Seconds between two commands.
COMMAND_S = 0.2


def returning(lab: Lab) -> list[Row]:
    """A power cut in network namespaces, which resets no connection, beside commands that try this voter first."""
    if lacking := missing():
        raise MissingError(lacking)
    folder, is_over = lab.folder / "returns", Event()
    folder.mkdir()
    absences = lab.effort.absences_s
    with voters_apart(folder) as hosts, ThreadPoolExecutor(1) as operator:
        commands = operator.submit(_list_machines, hosts, is_over)
        try:
            taken = [_once(hosts, away_s) for away_s in absences]
        finally:
            is_over.set()
        answered, failed = commands.result()
    return [
        Row(
            f"a voter returns after {absences[0]:g} s without power: its start -> its lease",
            f"{max(taken):.2f} s",
            goal=f"<= {GOAL_S:g} s",
            met=max(taken) <= GOAL_S and not failed,
            note=f"the longest of {len(taken)}; meanwhile {failed} of {failed + len(answered)} commands failed, "
            f"and the slowest took {max(answered):.2f} s",
            data={"seconds": taken},
        )
    ]


def _once(hosts: Apart, away_s: float) -> float:
    def leases() -> int:
        return (hosts.folder / "h1.log").read_text().count("machine h1 holds lease")

    hosts.cut_power(1)
    before = leases()
    time.sleep(away_s)
    hosts.power_on(1)
    begun = time.monotonic()
    until("the lease", lambda: leases() > before, 3 * away_s)
    taken = time.monotonic() - begun
    until("all machines", lambda: len(hosts.ready()) == 3)
    return taken


def _list_machines(hosts: Apart, is_over: Event) -> tuple[list[float], int]:
    """The seconds that each successful command took on a new connection, and how many failed."""
    answered, failed = [], 0
    while not is_over.wait(COMMAND_S):
        session, begun = hosts.session(), time.monotonic()
        try:
            with closing(session.client()):
                session.ask("machine.list")
            answered.append(time.monotonic() - begun)
        except SystemExit:
            failed += 1
    return answered, failed
