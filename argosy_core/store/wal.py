"""The write-ahead log: segments of checksummed records, and how to read them after a crash.

Pure bytes: this module encodes the bytes to write and validates those that were read; the
actor moves them through the disk port.  A segment is allocated full of zeros, and records
are only ever added in the zeros, so a torn write leaves a sector of zeros inside a record
while a flipped bit does not: the first is truncated, the second stops the host from starting.

Record: length (4 bytes), CRC-32 (4 bytes) of the body seeded with the record's offset,
body.  Every batch starts with a mark that says up to where this segment was durable when
the batch was made; a bad record below such a mark was durable once, so it is damage.
"""

from __future__ import annotations

import struct
import zlib
from collections.abc import Iterator
from typing import Final, NamedTuple

from .raft import HardState
from .raftlog import Entry

MAGIC: Final = b"argosy-wal-1\n\0\0\0"
#: A segment after an installed snapshot: earlier segments are obsolete.
FRESH_MAGIC: Final = b"argosy-wal-1f\n\0\0"
HEADER: Final = struct.Struct("<16sQQ")  # magic, sequence number of the segment, first index
_RECORD: Final = struct.Struct("<II")
_ENTRY: Final = struct.Struct("<BQQB")  # type, index, term, kind
_STATE: Final = struct.Struct("<BQ")  # type, term; then the vote
_MARK: Final = struct.Struct("<BQ")  # type, durable offset
_T_ENTRY = 1
_T_STATE = 2
_T_MARK = 3
# Looked up once: they are needed for each entry.
_pack_entry: Final = _ENTRY.pack
_pack_record: Final = _RECORD.pack
_crc32: Final = zlib.crc32
_RECORD_BYTES: Final = _RECORD.size

SECTOR: Final = 512
#: Size of a segment in bytes; a batch larger than what is left opens the next one.
SEGMENT_BYTES: Final = 16 * 1024 * 1024
#: Largest record a reader accepts, in bytes.
RECORD_BYTES_MAX: Final = 64 * 1024 * 1024


class DamagedLogError(Exception):
    """A log file was changed after it was written; starting from it could lose writes."""

    def __init__(self, path: str, offset: int, what: str) -> None:
        super().__init__(f"{path}: {what} at offset {offset}")
        self.path = path
        self.offset = offset


class Recovered(NamedTuple):
    """What a log holds: the state, and the entries after ``first_index - 1``."""

    hard_state: HardState
    first_index: int
    entries: list[Entry]
    sequence: int  # of the last segment
    end: int  # where the next record goes in it
    starts: dict[int, int]  # sequence -> first index of each segment
    has_state: bool  # whether the last segment holds term and vote


def segment_name(sequence: int) -> str:
    """File name of a segment."""
    return f"wal-{sequence:010d}.log"


def segment_sequence(name: str) -> int | None:
    """The reverse of :func:`segment_name`; None for other files."""
    if name.startswith("wal-") and name.endswith(".log") and name[4:-4].isdigit():
        return int(name[4:-4])
    return None


def header(sequence: int, first_index: int, fresh: bool = False) -> bytes:
    """The header of a segment; ``fresh``: the log starts here."""
    body = HEADER.pack(FRESH_MAGIC if fresh else MAGIC, sequence, first_index)
    return body + struct.pack("<I", zlib.crc32(body))


HEADER_BYTES: Final = len(header(0, 0))


def batch(offset: int, durable: int, state: HardState | None, first_index: int, entries: list[Entry]) -> bytes:
    """The bytes of one batch that starts at ``offset`` of its segment."""
    bodies = [_MARK.pack(_T_MARK, durable)]
    if state is not None:
        bodies.append(_STATE.pack(_T_STATE, state.term) + state.vote.encode())
    for position, (term, kind, data) in enumerate(entries):
        bodies.append(_pack_entry(_T_ENTRY, first_index + position, term, kind) + data)
    parts: list[bytes] = []
    for body in bodies:
        length = len(body)
        parts.append(_pack_record(length, _crc32(body, offset & 0xFFFFFFFF)))
        parts.append(body)
        offset += _RECORD_BYTES + length
    return b"".join(parts)


_ZEROS: Final = bytes(64 * 1024)


class _Reader:
    """Walks the records of one segment and stops at the first invalid one."""

    def __init__(self, path: str, data: bytes, sequence: int) -> None:
        self.path = path
        self.data = data
        self.end = HEADER_BYTES
        self.durable = HEADER_BYTES
        self.fresh = False
        if len(data) < HEADER_BYTES or not any(data[:HEADER_BYTES]):
            self.first_index = -1  # never became durable
            return
        body = data[: HEADER.size]
        check = data[HEADER.size : HEADER_BYTES]
        magic, number, self.first_index = HEADER.unpack(body)
        self.fresh = magic == FRESH_MAGIC
        if magic not in (MAGIC, FRESH_MAGIC) or struct.pack("<I", zlib.crc32(body)) != check:
            raise DamagedLogError(path, 0, "the header is damaged")
        if number != sequence:
            raise DamagedLogError(path, 16, f"the header says segment {number}")

    def records(self) -> Iterator[bytes]:
        """Bodies in order; afterwards ``end`` is where they stop."""
        while (body := self._at(self.end)) is not None:
            if body[0] == _T_MARK:
                self.durable = max(self.durable, _MARK.unpack(body)[1])
            yield body
            self.end += _RECORD.size + len(body)

    def _at(self, offset: int) -> bytes | None:
        if offset + _RECORD.size > len(self.data):
            return None
        length, check = _RECORD.unpack_from(self.data, offset)
        start = offset + _RECORD.size
        if not 0 < length <= RECORD_BYTES_MAX or start + length > len(self.data):
            return None
        body = self.data[start : start + length]
        return body if zlib.crc32(body, offset & 0xFFFFFFFF) == check else None

    def check_tail(self, is_last: bool) -> None:
        """Raise :class:`DamagedLogError` unless what stopped the reader is a torn write."""
        if _is_zero(self.data, self.end):
            return
        if not is_last:
            raise DamagedLogError(self.path, self.end, "a record is damaged")
        self._refuse_marks_beyond()
        length = struct.unpack_from("<I", self.data.ljust(self.end + 4, b"\0"), self.end)[0]
        span = _RECORD.size + (length if 0 < length <= RECORD_BYTES_MAX else 0)
        if not _has_zero_sector(self.data, self.end, min(self.end + span, len(self.data))):
            if self.end + span <= len(self.data):
                raise DamagedLogError(self.path, self.end, "a record is damaged")

    def _refuse_marks_beyond(self) -> None:
        """Raise if a later batch marks this offset as durable: that proves damage."""
        pattern = _RECORD.pack(_MARK.size, 0)[:4]
        at = self.data.find(pattern, self.end + 1)
        while at >= 0:
            body = self._at(at)
            if body is not None and body[0] == _T_MARK and _MARK.unpack(body)[1] > self.end:
                raise DamagedLogError(self.path, self.end, "a record is damaged")
            at = self.data.find(pattern, at + 1)


def _is_zero(data: bytes, start: int) -> bool:
    """Whether nothing was written from ``start`` on; a segment is allocated as a whole, so this may be most of it."""
    return all(data[at : at + len(_ZEROS)] == _ZEROS[: len(data) - at] for at in range(start, len(data), len(_ZEROS)))


def _has_zero_sector(data: bytes, start: int, end: int) -> bool:
    """Whether a sector's share of [start, end) was never written."""
    at = start
    while at < end:
        stop = min((at // SECTOR + 1) * SECTOR, end)
        if not any(data[at:stop]):
            return True
        at = stop
    return False


def recover(segments: list[tuple[str, int, bytes]]) -> Recovered | None:
    """Read segments, given as (path, sequence, content) in order; None for an empty log.

    Truncates a torn tail; raises :class:`DamagedLogError` on anything else that is wrong.
    """
    state = HardState(0, "")
    entries: list[Entry] = []
    base = -1
    starts: dict[int, int] = {}
    has_state = False
    end = sequence = 0
    for position, (path, number, data) in enumerate(segments):
        is_last = position == len(segments) - 1
        reader = _Reader(path, data, number)
        if reader.first_index < 0:
            if not is_last:
                raise DamagedLogError(path, 0, "the segment is empty but not the last one")
            break  # allocated, but its header never became durable: its number is used again
        if sequence and number != sequence + 1:
            raise DamagedLogError(path, 0, f"segment {sequence + 1} is missing before this one")
        starts[number] = reader.first_index
        has_state = False
        if base < 0 or reader.fresh:
            base = reader.first_index
            entries = []
        for body in reader.records():
            if body[0] == _T_STATE:
                has_state = True
                state = HardState(_STATE.unpack_from(body)[1], body[_STATE.size :].decode())
            elif body[0] == _T_ENTRY:
                _, index, term, kind = _ENTRY.unpack_from(body)
                at = index - base
                if not entries or at < 0:  # the first one counts, whatever the header says; or it replaces all of them
                    base = index
                    at = 0
                    entries = []
                if at > len(entries):
                    raise DamagedLogError(path, reader.end, f"entry {index} does not follow")
                del entries[at:]
                entries.append((term, kind, body[_ENTRY.size :]))
        reader.check_tail(is_last)
        sequence = number
        end = reader.end
    if not starts:
        return None
    return Recovered(state, base, entries, sequence, end, starts, has_state)
