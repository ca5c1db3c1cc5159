"""This version and the last two releases in turn, so that the machine's speed does not decide between them."""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from multiprocessing import Pipe
from pathlib import Path

from tests.previous import RELEASES, earlier_python, install_previous, is_earlier, version_of

from .lab import Lab, in_turns, median
from .programs import ROOT
from .table import Row

type Figures = dict[str, float]

_CHILD = Path(__file__).with_name("earlier_child.py")


def writes(lab: Lab) -> list[Row]:
    """Writes of pgbench on a replicated volume and on a local one, in three versions."""
    return compare(lab, "writes", 2 * lab.effort.few)


def database_failover(lab: Lab) -> list[Row]:
    """PostgreSQL's failover under pgbench, in three versions."""
    return compare(lab, "database_failover", lab.effort.few)


def web_failover(lab: Lab) -> list[Row]:
    """Django's failover beside Swarm's, in three versions."""
    return compare(lab, "web_failover", lab.effort.few)


def compare(lab: Lab, trial: str, rounds: int) -> list[Row]:
    """Return a row for each figure of a trial of ``earlier_child``. The clusters of all versions run throughout."""
    versions = lab.shared(_versions)
    for measure in versions.values():
        measure(trial)  # This starts the cluster, and warms it up.

    def take_turn(version: str) -> Figures:
        figures = versions[version](trial)
        lab.say(f"{version}: {figures}")
        return figures

    taken = in_turns(rounds, versions, take_turn)
    return [
        _row(name, {version: [figures[name] for figures in turns] for version, turns in taken.items()})
        for name in taken[version_of(ROOT)][0]
    ]


def _row(name: str, values: dict[str, list[float]]) -> Row:
    ours, *theirs = (
        f"{version}: {median(each):.4g} ({min(each):.4g} to {max(each):.4g})" for version, each in values.items()
    )
    return Row(name, ours, "; ".join(theirs), data=values)


@contextmanager
def _versions(lab: Lab) -> Iterator[dict[str, Callable[[str], Figures]]]:
    sources = [ROOT]
    for version in list(RELEASES)[:-3:-1]:
        source = install_previous(lab.folder / version, RELEASES[version])
        (source / ".cache").unlink(missing_ok=True)
        (source / ".cache").symlink_to(ROOT / ".cache")
        sources.append(source)
    with ExitStack() as stack:
        yield {version_of(source): stack.enter_context(_child(source)) for source in sources}


@contextmanager
def _child(source: Path) -> Iterator[Callable[[str], Figures]]:
    """Each version brings its own harness, because a client only talks to hosts of neighbouring versions."""

    def measure(trial: str) -> Figures:
        ours.send(trial)
        return dict(ours.recv())

    ours, theirs = Pipe()
    python = earlier_python("test") if is_earlier(source) else sys.executable
    command = [python, "-P", _CHILD, str(theirs.fileno())]
    variables = os.environ | {"PYTHONPATH": str(source)}
    with subprocess.Popen(command, cwd=source, env=variables, pass_fds=[theirs.fileno()]), ours:
        theirs.close()
        yield measure
