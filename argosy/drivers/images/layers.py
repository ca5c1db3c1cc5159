"""The blobs of pushed images on this machine's disk: see :class:`argosy_core.rules.images.port.Layers`.

``blobs/HEX`` is a complete blob, and ``incoming/TICKET-HEX`` one that is being written.  Claims are kept in memory, so
a restart of the host ends them, and what they protected is removed.
"""

from __future__ import annotations

import hashlib
import logging
import os
import re
import threading
import time
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from weakref import WeakValueDictionary

from argosy_core.rules.images import names
from argosy_core.rules.images.port import Layers, Survey
from argosy_core.rules.wording import format_size
from kernel.errors import BadRequest, CodedError, Failed

from .compressed import CompressedPieces
from .space import Space, space_of

logger = logging.getLogger("argosy.images")

#: Seconds after which a claim that is not used ends, and the maximum number of claims.
CLAIM_S = 600.0
CLAIMS_MAX = 64
#: Seconds for which a blob that was verified is served without another check.
VERIFIED_S = 600.0
#: The pieces that a client may have under way.  They keep 100 Mbit/s busy over a round trip of 200 ms.
WINDOW = 8
_TICKET = re.compile(r"[0-9a-f]{32}")


@dataclass(slots=True)
class _Incoming:
    """A blob that is being written."""

    #: The bytes up to the first gap, and their hash.
    written: int = 0
    hashed: hashlib._Hash = field(default_factory=hashlib.sha256)
    #: By their offsets, the sizes of the pieces that have overtaken another.
    early: dict[int, int] = field(default_factory=dict)

    def extend(self, data: bytes, path: Path) -> None:
        """Count data that was written at the first gap, and the early pieces that follow it in the file."""
        while data:
            self.hashed.update(data)
            self.written += len(data)
            if self.written not in self.early:
                return
            with open(path, "rb") as file:
                data = os.pread(file.fileno(), self.early.pop(self.written), self.written)


@dataclass(slots=True)
class _Claim:
    blobs: dict[str, int]
    used: float
    incoming: dict[str, _Incoming]


class LayerFiles(Layers):
    """The blobs in one directory, which only the host's user can read.  Several threads may use it."""

    def __init__(
        self, folder: Path, space: Callable[[Path], Space] = space_of, clock: Callable[[], float] = time.monotonic
    ) -> None:
        self._folder = folder
        self._blobs = folder / "blobs"
        self._incoming = folder / "incoming"
        self._space = space
        self._clock = clock
        self._lock = threading.RLock()  # for the following
        self._claims: dict[str, _Claim] = {}
        self._removable: set[str] = set()
        self._verified: dict[str, tuple[int, float]] = {}  # the file's time of modification, and when
        self._busy: WeakValueDictionary[Path, threading.Lock] = WeakValueDictionary()
        self._compressed = CompressedPieces(folder, space, clock)

    def _turn(self, path: Path) -> threading.Lock:
        """The lock that lets one thread at a time write or verify a file."""
        with self._lock:
            return self._busy.setdefault(path, threading.Lock())

    def _path(self, digest: str) -> Path:
        if not names.DIGEST.fullmatch(digest):
            raise BadRequest(f"{digest!r:.80} is not a digest like sha256:HEX")
        return self._blobs / digest.removeprefix("sha256:")

    def _incoming_path(self, ticket: str, digest: str) -> Path:
        return self._incoming / f"{ticket}-{self._path(digest).name}"

    def sizes(self) -> dict[str, int]:
        with self._lock:
            return {f"sha256:{path.name}": _size(path) for path in self._blobs.glob("[0-9a-f]" * 64)}

    def survey(self, blobs: Mapping[str, int]) -> Survey:
        with self._lock:
            self._end_unused_claims()
            present = [digest for digest, size in blobs.items() if _size(self._path(digest)) == size]
            self._compressed.trim(needed=sum(size for digest, size in blobs.items() if digest not in present))
            return Survey(present, self._space(self._folder).room - self._reserved(but=blobs), WINDOW)

    def _reserved(self, but: Collection[str]) -> int:
        """The bytes that claims are still to write, other than those of some blobs."""
        left = {
            digest: size - max(_size(self._incoming_path(ticket, digest)), 0)
            for ticket, claim in self._claims.items()
            for digest, size in claim.blobs.items()
            if digest not in but and not self._path(digest).exists()
        }
        return sum(left.values())

    # -- claims ----------------------------------------------------------------------------------

    def claim(self, ticket: str, blobs: Mapping[str, int]) -> list[str]:
        if not _TICKET.fullmatch(ticket):
            raise BadRequest("the ticket of a push must have 32 hexadecimal digits")
        with self._lock:
            survey = self.survey(blobs)
            missing = [digest for digest in blobs if digest not in survey.present]
            if ticket not in self._claims and len(self._claims) >= CLAIMS_MAX:
                raise CodedError("overloaded", f"pushes_max: {CLAIMS_MAX} pushes are unfinished; try again later")
            if sum(blobs[digest] for digest in missing) > max(survey.room, 0):
                raise self._no_space()
            incoming = self._claims[ticket].incoming if ticket in self._claims else {}
            self._claims[ticket] = _Claim(dict(blobs), self._clock(), incoming)
            self._removable.difference_update(blobs)
            return missing

    def release(self, ticket: str) -> None:
        with self._lock:
            self._claims.pop(ticket, None)
            self._end_unused_claims()

    def _end_unused_claims(self) -> None:
        now = self._clock()
        self._claims = {ticket: claim for ticket, claim in self._claims.items() if now - claim.used < CLAIM_S}
        for path in self._incoming.glob("*"):
            if path.name.partition("-")[0] not in self._claims:
                path.unlink(missing_ok=True)

    def _no_space(self) -> CodedError:
        reserve = format_size(self._space(self._folder).reserve)
        return CodedError("no_space", f"the image would leave less than {reserve} free in {self._folder}")

    # -- data ------------------------------------------------------------------------------------

    def write(self, ticket: str, digest: str, offset: int, data: bytes, is_last: bool) -> None:
        with self._lock:
            claim = self._claims.get(ticket)
            if claim is None:
                raise Failed("the push was idle for too long, or the host was restarted; push the image again")
            claim.used = self._clock()
        size = claim.blobs.get(digest, -1)
        end = offset + len(data)
        if end > size or (is_last and end < size):
            raise CodedError("damaged", f"{digest:.80} does not have the size that the image's manifest gives it")
        path = self._incoming_path(ticket, digest)
        with self._turn(path):
            if _size(self._path(digest)) == size:  # the last piece was repeated, or another push was faster
                path.unlink(missing_ok=True)
                return
            blob = claim.incoming.setdefault(digest, _Incoming())
            if not offset:
                blob = claim.incoming[digest] = _Incoming(early=blob.early)
            if offset > blob.written and len(blob.early) >= WINDOW:
                raise BadRequest(f"the pieces of {digest} are not in order")
            if self._space(self._folder).room < len(data):
                self.release(ticket)
                raise self._no_space()
            if offset > blob.written:
                self._store(path, offset, data)
                blob.early[offset] = len(data)
                return
            new = data[blob.written - offset :]  # a piece whose answer was lost is sent again
            self._store(path, blob.written, new)
            blob.extend(new, path)
            if blob.written == size:
                del claim.incoming[digest]
                self._complete(path, digest, f"sha256:{blob.hashed.hexdigest()}")

    def _store(self, path: Path, offset: int, data: bytes) -> None:
        for folder in (self._folder, self._blobs, self._incoming):
            folder.mkdir(mode=0o700, exist_ok=True)
        with open(path, "r+b" if path.exists() else "wb") as file:
            file.seek(offset)
            file.write(data)
            file.flush()
            os.fdatasync(file.fileno())  # gigabytes of dirty pages would delay the syncs of the Raft log

    def _complete(self, path: Path, digest: str, found: str) -> None:
        if found != digest:
            path.unlink()
            raise CodedError("damaged", f"the data of {digest} has another digest")
        with self._lock:
            path.replace(self._path(digest))
            self._compressed.drop(digest)
            self._verified[digest] = self._path(digest).stat().st_mtime_ns, self._clock()
        folder = os.open(self._blobs, os.O_RDONLY)
        try:
            os.fsync(folder)
        finally:
            os.close(folder)

    def read(self, digest: str, offset: int, count: int) -> tuple[bytes, bool] | None:
        try:
            if not offset:
                with self._turn(self._path(digest)):  # in a rollout, all machines ask at once
                    if not self._verify(digest):
                        return None
            with open(self._path(digest), "rb") as file:
                data = os.pread(file.fileno(), count, offset)
                return data, offset + len(data) >= os.fstat(file.fileno()).st_size
        except FileNotFoundError:
            return None

    def compressed(self, digest: str, offset: int, compress: Callable[[], bytes]) -> bytes:
        with self._turn(self._path(digest) / str(offset)):  # in a rollout, all machines ask at once
            data = self._compressed.get(digest, offset)
            if data is None:
                data = compress()
                self._compressed.put(digest, offset, data)
            return data

    def _verify(self, digest: str) -> bool:
        """Check a blob before it is served; a damaged one is deleted, so that it is copied again."""
        path = self._path(digest)
        modified = path.stat().st_mtime_ns
        known, when = self._verified.get(digest, (-1, 0.0))
        if known == modified and self._clock() - when < VERIFIED_S:
            return True
        if _digest(path) != digest:
            logger.warning("%s is damaged, and is deleted", path)
            path.unlink(missing_ok=True)
            self._compressed.drop(digest)
            return False
        with self._lock:
            self._verified[digest] = modified, self._clock()
        return True

    # -- removal ---------------------------------------------------------------------------------

    def unclaimed(self) -> list[str]:
        with self._lock:
            self._end_unused_claims()
            self._removable = self.sizes().keys() - {one for claim in self._claims.values() for one in claim.blobs}
            return sorted(self._removable)

    def remove(self, digests: Collection[str]) -> int:
        freed = 0
        for digest in digests:
            with self._lock:
                if digest in self._removable:
                    freed += max(_size(self._path(digest)), 0)
                    self._path(digest).unlink(missing_ok=True)
                    self._verified.pop(digest, None)
                    self._compressed.drop(digest)
        return freed

    def shortage(self) -> int:
        self._compressed.trim()
        return self._space(self._folder).shortage


def _size(path: Path) -> int:
    """The bytes of a file; -1 if it does not exist."""
    try:
        return path.stat().st_size
    except FileNotFoundError:
        return -1


def _digest(path: Path) -> str:
    with open(path, "rb") as file:
        return f"sha256:{hashlib.file_digest(file, 'sha256').hexdigest()}"
