"""Has machines open and list repositories for a command, and tells the command's client how far they have come."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from kernel.backups import ListingProgress, Repository, Snapshot
from kernel.errors import Failed, code_of
from kernel.ports import VolumeError

from ....volume_worker import Workers
from ...arguments import Arguments
from ...call import Call


async def list_on(call: Call, machine: str, repository: Repository) -> list[Snapshot]:
    """Return the snapshots that a machine sees, the newest last."""

    def report(progress: ListingProgress) -> None:
        call.host.listings[call] = progress

    with _waiting_for(call, machine) as workers:
        return await workers.follow_listing(machine, repository, call.host.ports.rng.token(), report)


async def sample_on(
    call: Call, machine: str, repository: Repository, create: bool = False, through: str = ""
) -> set[str]:
    """Have a machine open a repository, and return enough ids of snapshots to tell that repository from another."""
    with _waiting_for(call, machine) as workers:
        return await workers.sample(machine, repository, create, through)


async def identify_on(call: Call, machine: str, repository: Repository) -> str:
    """Have a machine open a repository, and return its id, which is empty if the machine is too old to tell."""
    with _waiting_for(call, machine) as workers:
        return await workers.identify(machine, repository)


def progress_of_caller(call: Call, _args: Arguments) -> list[ListingProgress]:
    """Return the listings for which the caller's commands on this host are waiting."""
    return [progress for waiting, progress in call.host.listings.items() if waiting.caller == call.caller]


@contextmanager
def keeping_client(call: Call) -> Iterator[None]:
    """Keep a command's client from timing out, during work that fails by itself when it makes no progress."""
    call.host.listings[call] = ListingProgress()
    try:
        yield
    finally:
        call.host.listings.pop(call, None)


@contextmanager
def _waiting_for(call: Call, machine: str) -> Iterator[Workers]:
    """Show that a command waits for a repository, and report that repository's errors as :class:`Failed`."""
    name = call.fleet.machine_name(machine)
    if not call.fleet.is_alive(machine):
        raise Failed(f"{name} is lost")
    try:
        with keeping_client(call):
            yield Workers(call.actor, call.host.router, call.host.machine)
    except Exception as error:
        if code_of(error) != VolumeError.code:
            raise
        raise Failed(f"on {name}: {error}") from None
