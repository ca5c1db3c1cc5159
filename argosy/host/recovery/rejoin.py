"""A machine that a recovery has left behind joins the recovered cluster, as a new member with its old name.

Nothing changes until the cluster has admitted the machine.  From then on, a file says what is left to do, and every
start continues with that.

The machine gets a new id and certificate, because the old ones mark what it did in the replaced cluster. Only a token
with which the host has never run starts this, because ``host.toml`` keeps the token of the first join.
"""

from __future__ import annotations

import hashlib
import logging
import os
import shutil
import sys
import time
from collections.abc import Iterator
from contextlib import closing, suppress
from datetime import UTC, datetime
from fnmatch import fnmatchcase
from pathlib import Path
from typing import NoReturn

from msgspec.structs import replace

from argosy.drivers.containers.engine.client import Engine, EngineUnavailable, Refused
from argosy.drivers.volumes.presence import seen_volumes
from argosy.drivers.volumes.returned import ReturnedVolumes
from argosy_core.rules.records import VOLUME_OPERATIONS, VOLUMES, Record, VolumeCopy, VolumeOperation, key_of, name_in
from argosy_core.rules.volumes import host_paths, kept, old_copies
from argosy_core.rules.volumes.returned import Return
from argosy_core.store.store import prefix_end
from kernel.ports.protocols import VolumeError
from kernel.util import presence
from kernel.util.atomic_file import sync_directory
from transport import tls

from ..config import HostConfig
from ..join import AUTHORITY_S, clusters_at, request_admission, settle
from ..membership import HostError, Membership
from ..reserved_ports import reserved_ports
from .store import read_state
lazy from .clearing import clear_machine

logger = logging.getLogger("argosy.host")

#: The folder with the new identity and the progress, until the machine has rejoined.
_WORK = "rejoining"
#: The digest of the token with which the host last ran.
_TOKEN = "token.seen"  # noqa: S105 - the name of a file
#: Seconds for an address to answer if that file is missing.  The token is then probably old, and units are waiting.
_UPGRADED_S = 2.0
#: The entries of a data directory that belong to the machine, whichever cluster it is in.  Fences keep ``lease`` open.
_STAYING = (
    *(_WORK, "replaced-*", "lock", "lease", "host.json", "host.toml*", "context.toml", "lost+found"),
    *("images", "slots", "boot-?.json", "pycache"),
)


class _Progress(Record, frozen=True):
    claim: Return
    admitted: Membership | None = None
    staying: tuple[str, ...] = ()  # the volumes that keep their names
    is_cleared: bool = False  # no unit runs, and the volumes are set aside


def note_token(config: HostConfig, folder: Path) -> None:
    """Remember the token in the settings of a running host.  It never makes this host leave its cluster."""
    if _has_new_token(config, folder):
        with suppress(OSError):  # A host must start on a full disk.
            tls.write_private(folder / _TOKEN, _digest(config.token))


def rejoin_if_replaced(config: HostConfig, folder: Path, membership: Membership) -> None:
    """Return if the host stays in its cluster; otherwise rejoin, and start the process again.

    Raises :class:`HostError`.
    """
    try:
        progress = _load(folder)
        if progress is None or progress.admitted is None:
            if not (config.token and _has_new_token(config, folder) and _is_replaced(config, folder, membership)):
                return
            progress = _seek_admission(config, folder, membership, progress)
        _complete(config, folder, membership, progress)
    except (OSError, VolumeError, EngineUnavailable, Refused) as error:
        raise HostError(f"this machine has not rejoined yet: {error}; correct that, and start the host again") from None
    _start_again()


def _digest(token: str) -> bytes:
    return hashlib.sha256(token.encode()).hexdigest().encode()


def _has_new_token(config: HostConfig, folder: Path) -> bool:
    with suppress(OSError):
        if (folder / _TOKEN).read_bytes() == _digest(config.token):
            return False
    return True


def _is_replaced(config: HostConfig, folder: Path, membership: Membership) -> bool:
    """A host must start while the addresses in its settings do not answer, so that is no error."""
    try:
        cluster, replaced = clusters_at(config, AUTHORITY_S if presence.exists(folder / _TOKEN) else _UPGRADED_S)
    except HostError as error:
        logger.warning("%s; this host stays in its cluster, and needs a new token to rejoin a recovered one", error)
        return False
    if membership.cluster not in (cluster, *replaced):
        logger.warning("--join is ignored: this host belongs to another cluster, which that one has not replaced")
    return membership.cluster in replaced


def _load(folder: Path) -> _Progress | None:
    path = folder / _WORK / "progress.json"
    try:
        return _Progress.load(path.read_bytes()) if presence.exists(path) else None
    except ValueError as error:
        raise HostError(f"{path} is damaged: {error}") from None


def _save(folder: Path, progress: _Progress) -> _Progress:
    (folder / _WORK).mkdir(mode=0o700, exist_ok=True)
    tls.write_private(folder / _WORK / "progress.json", progress.dump())
    sync_directory(folder)
    return progress


def _seek_admission(config: HostConfig, folder: Path, former: Membership, earlier: _Progress | None) -> _Progress:
    logger.warning("the cluster at --join has replaced this host's cluster; asking it to admit this machine")
    names = dict(_volumes(folder, former))
    with closing(Engine(config.engine)) as engine:
        volumes = ReturnedVolumes(engine)
        found = tuple(one for name in sorted(names) for one in volumes.find(name, names[name]))
    outermost = host_paths.outermost([one.volume for one in found if one.volume.startswith("/")])
    found = tuple(replace(one, is_fixed=True) if _is_inside(one.volume, outermost) else one for one in found)
    began = earlier.claim.time if earlier is not None else round(time.time())
    claim = Return(former.machine, former.cluster, began, found)
    _save(folder, _Progress(claim))
    with reserved_ports(config):
        answers = [request_admission(config, folder / _WORK, part) for part in claim.parts()]
    staying = tuple(volume for _, own in answers for volume in own)
    return _save(folder, _Progress(claim, answers[-1][0], staying))


def _is_inside(volume: str, outermost: set[str]) -> bool:
    """Whether it is a state directory in another one, with which it moves."""
    return volume.startswith("/") and volume not in outermost


def _volumes(folder: Path, former: Membership) -> Iterator[tuple[str, bool]]:
    """Yield the volumes that the machine may have, and whether each is unused.  Later entries know better."""
    yield from ((volume, False) for volume in seen_volumes(folder))
    try:
        store, _ = read_state(folder, former)
    except HostError:  # An agent has no store, and that of a voter may be damaged.
        return
    stored = store.range(VOLUME_OPERATIONS, prefix_end(VOLUME_OPERATIONS))
    operations = sorted((VolumeOperation.load(item.value) for _, item in stored), key=lambda one: one.began)
    yield from ((restore.volume, True) for restore in kept.left_copies(operations, {former.machine}))
    own = key_of(VOLUMES, former.machine, "")
    for key, item in store.range(own, prefix_end(own)):
        if not (copy := VolumeCopy.load(item.value)).is_home:
            yield old_copies.former_name(copy) or name_in(own, key), old_copies.origin(copy) is not None


def _complete(config: HostConfig, folder: Path, present: Membership, progress: _Progress) -> None:
    admitted = progress.admitted
    assert admitted is not None
    work = folder / _WORK
    old = folder / f"replaced-{datetime.fromtimestamp(progress.claim.time, UTC):%Y%m%d-%H%M%S}"
    if not progress.is_cleared:
        logger.warning("admitted: stopping the old units, and removing their containers and their network")
        clear_machine(config, folder, present)
        _set_volumes_aside(config, work, progress, admitted.machine)
        _save(folder, replace(progress, is_cleared=True))
    if presence.exists(work / "identity"):
        old.mkdir(mode=0o700, exist_ok=True)
        present.save(old)
        for entry in list(folder.iterdir()):
            if not any(fnmatchcase(entry.name, pattern) for pattern in _STAYING) and not entry.is_mount():
                entry.rename(old / entry.name)
        sync_directory(old)
        (work / "identity").rename(folder / "identity")
    settle(config, folder, admitted)
    note_token(config, folder)
    shutil.rmtree(work)
    logger.warning("this machine has rejoined; its old store, keys and logs are in %s, and host paths stay", old)


def _set_volumes_aside(config: HostConfig, work: Path, progress: _Progress, machine: str) -> None:
    claim = progress.claim
    with closing(Engine(config.engine)) as engine:
        volumes = ReturnedVolumes(engine)
        for found in claim.set_aside(progress.staying):
            if found.is_fixed:
                logger.warning("%s is not renamed: it is mounted from elsewhere, or is part of a volume", found.volume)
                continue
            volumes.set_aside(claim, found)
            volumes.protect(claim.name_of(found), machine, work)
            if found.becomes_copy:
                logger.warning("the old data of %s is kept as the volume %s", found.volume, claim.name_of(found))
        for found in claim.found:
            if found.is_unused and not found.kept_by and found.volume in progress.staying:
                volumes.protect(found.volume, machine, work)


def _start_again() -> NoReturn:
    """The ports that have stopped the old units hold locks which only the end of the process releases."""
    sys.stdout.flush()
    os.execv(sys.executable, [sys.executable, *sys.orig_argv[1:]])
