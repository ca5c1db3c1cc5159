"""Reads a part of the repository back, repairs what it can, and marks the backups that have lost data.

restic never uploads data again that its index lists, so one damaged file would spoil every later backup too.  A repair
takes the damaged data out of the index.  The next backup then saves it again, which also mends the earlier ones.

The position of the checks is stored in the repository, so that all applications share the work.
"""

from __future__ import annotations

import logging
import re
import tempfile
import time
from collections.abc import Callable, Sequence
from contextlib import nullcontext, suppress
from typing import NamedTuple

import msgspec

from argosy_core.rules.backups import notes as backup_notes
from argosy_core.rules.backups.catalog import IMAGE
from argosy_core.rules.backups.jobs import Flaw
from argosy_core.rules.backups.notes import NOTE, WHOLE, Fact, Outcome, Part, fact_tags
from argosy_core.rules.wording import format_size
from kernel.ports.backups import Snapshot
from kernel.ports.protocols import VolumeError
from kernel.util.one_line import joined

from ..restic import packs
from ..restic.process import LOST, UNREADABLE
from . import repository

logger = logging.getLogger("argosy.backup")

#: A repository of up to so many bytes is read completely by each check.
SMALL_BYTES = 256 * 2**20
#: More damaged files suggest that this machine reads them wrongly, so none is touched.
REPAIRED_PACKS_MAX = 20
#: Seconds for which a repair waits until it has the repository to itself.
REPAIR_WAIT_S = 300.0
_SALVAGES_SINCE = (0, 17)
_ARGUMENTS_MAX = 10_000
_SNAPSHOT = re.compile(r'(?:"snapshot": ?"|belongs to snapshot )([0-9a-f]{64})')
_BAD_PACK = re.compile(
    r"(?:Pack ID does not match, want |pack (?=\w+(?: contains \d+ errors|: unexpected file size)))([0-9a-f]{64})"
)
_BAD_INDEX = re.compile(r"pack \w+: does not exist|error loading index.*(invalid data|ciphertext|does not match)")
_NOT_LOADED = re.compile(r"Load\(<data/([0-9a-f]+)>")
#: restic would try for minutes to read a file that it has just reported.
_HOPELESS = re.compile(r"(?s)(: does not exist|: unexpected file size).*returned error, retrying")


class _Findings(NamedTuple):
    """What ``restic check`` has reported."""

    packs: list[str]  # files whose content is wrong
    has_bad_index: bool  # it is damaged, or lists files that do not exist
    errors: str  # empty if all is well


class _Stats(msgspec.Struct):
    total_size: int


def check(snapshots: Sequence[Snapshot], days: int, is_urgent: bool = False, is_frequent: bool = False) -> Flaw | None:
    """Check the part of the repository that is due; raises :class:`VolumeError` if that cannot be done.

    A small repository is due after each backup, unless the backups are frequent and a recent check has succeeded.
    """
    before = backup_notes.last_check(snapshots, time.time())[1].outcome
    if (part := backup_notes.due_part(snapshots, days, time.time(), is_urgent)) is None:
        if before is Outcome.FAILED:
            raise VolumeError("its last check has failed; the next one is due a day later")
        return None
    size = _size(_intact(snapshots))
    is_small = size is not None and size <= SMALL_BYTES
    part = WHOLE if is_small else Part(part.first, part.parts)
    if not is_small and before is not Outcome.DAMAGED:  # or all backups that end meanwhile would check the same part
        _note(part, Outcome.BEGUN)
    try:
        flaw = _examine(part, is_small)
        if flaw is None:
            repository.list_as_restore()
    except VolumeError:
        if before is not Outcome.DAMAGED and not is_small:
            _note(part, Outcome.FAILED)
        raise
    if is_frequent or not is_small or flaw is not None:
        _note(part, Outcome.DONE if flaw is None else Outcome.DAMAGED)
    elif before not in (None, Outcome.SMALL):
        _note(part, Outcome.SMALL)
    if flaw is None:
        what = "all" if part == WHOLE else f"part {part.subset}"
        logger.info("checked %s of the repository%s", what, f" ({format_size(size)})" if size else "")
    return flaw


def _note(part: Part, outcome: Outcome) -> None:
    with suppress(VolumeError):  # the index may be damaged, and the finding matters more than its record
        repository.save_note([part._replace(outcome=outcome).tag])


def _examine(part: Part, is_small: bool) -> Flaw | None:
    first = found = _read(part, is_small)
    if found.packs or found.has_bad_index or (found.errors and not LOST.search(found.errors)):
        found = _read(part, is_small)  # a deletion that ran meanwhile looks like damage
    if not found.packs and part != WHOLE and UNREADABLE.search(found.errors):  # a directory, in some other part
        found = _read(WHOLE, is_small)
    if found is not first and not (found.packs or found.has_bad_index):
        refused = set(_NOT_LOADED.findall(first.errors)) & set(_NOT_LOADED.findall(found.errors))
        if 0 < len(refused) <= REPAIRED_PACKS_MAX:
            return _mark_unreadable(refused)
    return _mend(found) if found.errors else None


def _mark_unreadable(beginnings: set[str]) -> Flaw:
    """A disk with a bad sector reports an error.  So do wrong permissions, so the files are left as they are."""
    listed = repository.restic().run(["list", "packs", "--no-lock"]).output.decode().split()
    files = [pack for pack in listed if pack.startswith(tuple(beginnings))]
    remedy = "make them readable, or move them out of the repository's folder data, and repeat the backup"
    logger.warning("error: these files of the repository cannot be read: %s; %s", " ".join(files), remedy)
    users = _users_of(files)
    _mark([one for one in _intact(repository.snapshots()) if one.id in users])
    return Flaw.DAMAGED


def _mark(lost: Sequence[Snapshot]) -> None:
    if lost:
        repository.save_note(fact_tags(lost, Fact.DAMAGED))
        logger.warning("warning: these backups have lost data: %s", _listed(lost))


def suggests_damage(error: str) -> bool:
    """Whether a backup may have failed because it could not read the repository's index, or an earlier backup."""
    return bool(UNREADABLE.search(error)) or "could be damaged" in error


def clear_mended(snapshots: Sequence[Snapshot], is_own: Callable[[Snapshot], bool]) -> None:
    """Take the mark from the damaged backups whose data has been saved again; older ones are less likely to be."""
    mended = list[Snapshot]()
    hopeless = set[tuple[str, str, str]]()
    for one in reversed([one for one in snapshots if one.is_damaged and is_own(one)]):
        kind = (one.id if one.volume == IMAGE else one.volume, one.series, one.dump)
        if kind in hopeless or _size([one], "--no-cache") is None:
            hopeless.add(kind)
        else:
            mended.append(one)
    if mended:
        repository.save_note(fact_tags(mended, Fact.WHOLE))
        logger.info("these backups are whole again: %s", _listed(mended))


def _intact(snapshots: Sequence[Snapshot]) -> list[Snapshot]:
    return [one for one in snapshots if not one.is_damaged and one.volume != NOTE]


def _read(part: Part, is_short: bool) -> _Findings:
    """Without the lock of ``restic check``, which would keep all backups waiting."""
    arguments = ["check", "--quiet", "--no-lock", f"--read-data-subset={part.subset}"]
    restic = repository.restic()
    with nullcontext() if is_short else restic.shared_lock():
        result = restic.attempt(arguments, gives_up=_HOPELESS)
    errors = (result.errors or result.message) if result.status else ""
    return _Findings(sorted(set(_BAD_PACK.findall(errors))), bool(_BAD_INDEX.search(errors)), errors)


def _mend(found: _Findings) -> Flaw | None:
    """None if the errors are only those of backups that are marked already."""
    needs_repair = bool(found.packs or found.has_bad_index)
    affected = set[str]()
    flaw = Flaw.REPAIRED
    if not needs_repair and not LOST.search(found.errors):
        raise VolumeError(f"restic: {joined(found.errors)[-600:]}")
    if needs_repair:
        logger.warning("warning: the repository is damaged: %s", found.errors.partition("\n")[0][:300])
        try:
            _repair(found.packs)
        except VolumeError as error:
            logger.warning("error: it could not be repaired: %s", error)
            affected = _users_of(found.packs)
            flaw = Flaw.DAMAGED
    intact = _intact(repository.snapshots())
    lost = [one for one in intact if one.id in affected]
    try:
        lost += _lacking_data([one for one in intact if one.id not in affected])
    except VolumeError:
        if flaw is not Flaw.DAMAGED:
            raise
    _mark(lost)
    if not lost and not needs_repair and "error for tree" not in found.errors:  # such as the file of a snapshot
        logger.warning("error: the repository is damaged: %s", found.errors[:600])
        return Flaw.DAMAGED
    return flaw if needs_repair or lost else None


def _repair(damaged: list[str]) -> None:
    restic = repository.restic()
    if len(damaged) > REPAIRED_PACKS_MAX:
        raise VolumeError(f"{len(damaged)} files are damaged; run 'restic check --read-data' on another machine")
    can_salvage = restic.version() >= _SALVAGES_SINCE
    rebuild = ["repair", "index"] if can_salvage else ["rebuild-index"]

    def run(arguments: list[str]) -> None:
        with tempfile.TemporaryDirectory() as folder:  # restic leaves copies of the packs there
            result = restic.run([*arguments, "--quiet"], REPAIR_WAIT_S, folder=folder, gives_up=repository.NOT_REMOVED)
        if repository.NOT_REMOVED.search(result.errors):
            raise VolumeError(result.message)

    blobs = packs.contents(restic, damaged) if damaged and not can_salvage else {}
    run(rebuild)  # also proves that a repair is possible now, before a file is moved
    if damaged and can_salvage:
        run(["repair", "packs", *damaged])
    elif damaged:
        for pack in damaged:
            packs.replace(restic, pack, blobs.get(pack, []))
        logger.info(
            "their intact data was salvaged; the damaged files are now in the repository's folder %s", packs.FOLDER
        )
        run(rebuild)


def _users_of(damaged: list[str]) -> set[str]:
    """The ids of the snapshots with data in these packs.  ``restic find --pack`` would have to read them."""
    restic = repository.restic()
    found = set[str]()
    blobs = [blob for listed in packs.contents(restic, damaged).values() for blob in listed] if damaged else []
    for kind, option in (("data", "--blob"), ("tree", "--tree")):
        ids = [blob.id for blob in blobs if blob.type == kind]
        for first in range(0, len(ids), _ARGUMENTS_MAX):
            arguments = ["find", "--no-lock", "--json", option, *ids[first : first + _ARGUMENTS_MAX]]
            found.update(_SNAPSHOT.findall(restic.attempt(arguments).output.decode(errors="replace")))
    return found


def _lacking_data(snapshots: list[Snapshot]) -> list[Snapshot]:
    """Those that need data which the index does not list; found by bisection."""
    if _size(snapshots, "--no-cache") is not None:
        return []
    half = len(snapshots) // 2
    return _lacking_data(snapshots[:half]) + _lacking_data(snapshots[half:]) if half else snapshots


def _size(snapshots: Sequence[Snapshot], *options: str) -> int | None:
    """The bytes that backups take in the repository; None if some of their data is missing."""
    if not snapshots:
        return 0
    if len(snapshots) > _ARGUMENTS_MAX:  # the data that both parts share counts twice
        first = _size(snapshots[:_ARGUMENTS_MAX], *options)
        rest = _size(snapshots[_ARGUMENTS_MAX:], *options)
        return None if first is None or rest is None else first + rest
    arguments = ["stats", "--no-lock", "--json", "--mode=raw-data", *options, *(one.id for one in snapshots)]
    result = repository.restic().attempt(arguments, gives_up=UNREADABLE)
    if result.status and LOST.search(result.errors):
        return None
    if result.status:
        raise VolumeError(result.message)
    return msgspec.json.decode(result.output.splitlines()[-1], type=_Stats).total_size


def _listed(snapshots: Sequence[Snapshot]) -> str:
    names = [f"{one.id[:8]} ({one.series if one.volume.startswith(':') else one.volume})" for one in snapshots[-20:]]
    return ", ".join(names) + (f" and {len(snapshots) - 20} more" if len(snapshots) > 20 else "")
