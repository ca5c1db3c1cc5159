"""Retires simulated machines through the command line."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from unittest import mock

from .fleet import Fleet
from .shell import Shell, in_front_of


@contextmanager
def operating(fleet: Fleet) -> Iterator[Shell]:
    """Open a command line whose pauses pass in simulated time."""
    with (
        in_front_of(fleet) as shell,
        mock.patch("argosy.cli.following.time", sleep=fleet.world.run, monotonic=lambda: fleet.world.now),
    ):
        yield shell


def retire(shell: Shell, name: str, *options: str) -> str:
    """Retire a machine, switch it off as the command says, and return all output."""
    result = shell.run("machine", "retire", name, *options)
    assert result.stdout == f"{name}: retired; you can switch it off\n", result.output
    next(machine for machine in shell.fleet.machines if machine.name == name).crash()
    return result.output


def voters(shell: Shell) -> list[str]:
    """Return the names of the voters. This needs a quorum."""
    return shell.ask("cluster.voters", {})["voters"]
