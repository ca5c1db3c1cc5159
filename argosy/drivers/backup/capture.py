"""Copies one instant of volumes: most of the data while their units run, and the difference in one pause.

A copy counts only if a whole pass during the pause has found nothing changed.  So a writer that was not paused can make
a capture fail, but cannot spoil it unnoticed.
"""

from __future__ import annotations

import errno
import logging
import time
from collections.abc import Callable, Mapping
from contextlib import ExitStack, closing
from functools import partial
from pathlib import Path

from argosy_core.rules.backups.jobs import NotCaptured, Unsafe

from ..volumes.listing import WRITE_S
from ..volumes.paths import VolumeDirectory, size_of
from .loans import Loans
from .mirror import Mirror, Pass
from .pause import only_pause, paused
from .processes import all_processes, mapped_inodes
from .scratch import Scratch, check_room

logger = logging.getLogger("argosy.backup")

#: The most passes before the pause, and the seconds of one that is short enough to be the last.
PASSES_MAX = 4
SHORT_S = 0.2
#: The most passes during the pause.
PAUSED_PASSES_MAX = 6
#: The longest tick of the kernel's clock for files, in seconds.
TICK_S = 0.01

#: Asks the host which units write to these volumes; the result finds their current processes.
Writers = Callable[[list[str]], Callable[[], set[int]]]


def capture(
    base: Path,
    volumes: Mapping[str, VolumeDirectory],
    writers: Writers,
    limit: float,
    cleanup: ExitStack,
    choose_loans: Callable[[str, Scratch], Loans] = lambda *_: Loans(),
) -> dict[str, Scratch | NotCaptured]:
    """The copy of each volume, or why there is none.  ``cleanup`` deletes the copies.

    ``choose_loans`` names the files of a volume that its copy may borrow.
    """
    if not limit:
        return dict.fromkeys(volumes, NotCaptured(Unsafe.NO_PAUSE, "--max-pause is 0"))
    copies = dict[str, Scratch]()
    mirrors = dict[str, Mirror]()
    failures = dict[str, NotCaptured]()

    def abandon(names: list[str], error: Exception) -> None:
        cause = Unsafe.NO_ROOM if isinstance(error, OSError) and error.errno == errno.ENOSPC else Unsafe.CANNOT_COPY
        for name in names:
            failures[name] = error if isinstance(error, NotCaptured) else NotCaptured(cause, str(error))
            if name in copies:
                copies.pop(name).close()

    for name, volume in volumes.items():
        try:
            copies[name] = cleanup.enter_context(closing(Scratch(base, volume)))
            loans = choose_loans(name, copies[name])
            mirrors[name] = _first_pass(volume.folder, copies[name].folder, copies[name].check_room, loans)
        except (NotCaptured, OSError, RecursionError) as error:
            abandon([name], error)
    try:
        if mirrors:
            with only_pause(base):
                _catch_up(mirrors)
                instant = _complete(base, mirrors, writers, limit)
        for name, mirror in mirrors.items():
            mirror.finish()
            copies[name].instant = instant
    except (NotCaptured, OSError, RecursionError) as error:
        abandon(list(mirrors), error)
    return {**copies, **failures}


def capture_into(base: Path, folders: Mapping[str, tuple[int, int]], writers: Writers, limit: float) -> None:
    """As :func:`capture`, from each volume's open directory into an empty one; the first failure is raised."""
    mirrors = {name: _first_pass(*pair, partial(check_room, pair[1]), Loans()) for name, pair in folders.items()}
    with only_pause(base):
        _catch_up(mirrors)
        _complete(base, mirrors, writers, limit)
    for mirror in mirrors.values():
        mirror.finish()


def _first_pass(source: int, target: int, require_room: Callable[[int], None], loans: Loans) -> Mirror:
    require_room(loans.copied_bytes if loans.versions else size_of(source))
    mirror = Mirror(source, target, partial(require_room, 0), loans)
    mirror.update(Pass(WRITE_S, mapped_inodes(all_processes())))
    return mirror


def _catch_up(mirrors: Mapping[str, Mirror]) -> None:
    """Make passes until one is short, or has mostly done what the pause must do again anyway.

    The pause need not read a file again that one of the remaining passes finds settled, such as a finished upload.
    """
    for passes_left in reversed(range(PASSES_MAX - 1)):
        began = time.monotonic()
        how = Pass(WRITE_S, mapped_inodes(all_processes()))
        for mirror in mirrors.values():
            mirror.update(how)
            mirror.prune()
        seconds = time.monotonic() - began
        settling = sum(mirror.settling_bytes(WRITE_S - passes_left * seconds) for mirror in mirrors.values())
        passing = sum(mirror.passing_bytes for mirror in mirrors.values()) + settling
        recurring = sum(mirror.recurring_bytes for mirror in mirrors.values()) - settling
        if seconds < SHORT_S or 2 * passing <= recurring:
            return


def _complete(base: Path, mirrors: Mapping[str, Mirror], writers: Writers, limit: float) -> float:
    """Pause the writers, also those that start meanwhile, until a pass finds no change; returns the time of that."""
    find = writers(list(mirrors))
    of_others = mapped_inodes(all_processes() - find())
    with paused(base, limit) as pause:
        began = time.monotonic()
        for number in range(PAUSED_PASSES_MAX):
            if number > 1:  # something writes: perhaps a unit that has just come to this machine
                find = writers(list(mirrors))
                of_others = mapped_inodes(all_processes() - find())
            how = Pass(TICK_S, of_others, mapped_inodes(pause.include(find)), pause.check, is_paused=True)
            time.sleep(TICK_S)
            changed = [f"{path!r} in {name}" for name, mirror in mirrors.items() if (path := mirror.update(how))]
            pause.confirm()
            if not changed:
                break
        else:
            raise NotCaptured(Unsafe.OTHER_WRITER, f"it changed {changed[0]}")
        seconds = time.monotonic() - began
        instant = time.time()
    logger.info("captured %s in a pause of %.2f s", ", ".join(mirrors), seconds)
    return instant
