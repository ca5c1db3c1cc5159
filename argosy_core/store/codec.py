"""CBOR for commands and snapshots: the strict rules of ``kernel.util.cbor``, with a separate depth limit."""

from __future__ import annotations

from typing import Any, Final

from kernel.util import cbor
from kernel.util.cbor import DecodeError

from .commands import TXN
from .sets import TEXT_PREFIXES

__all__ = ["DEPTH_MAX", "DecodeError", "decode", "decode_own", "encode", "encode_own", "shortened"]

#: How deep a value may nest.
DEPTH_MAX: Final = 16
#: Bytes from which a proposal is worth shortening.
SHORTENED_BYTES_MIN = 4096
#: Encodes without checks: for values that come entirely from decoded entries, which are plain data.
encode_own = cbor.encode
#: Decodes without checks, in a tenth of the time: for bytes that this cluster encoded and whose checksum is
#: correct.  May raise any exception on invalid CBOR.
decode_own = cbor.decode_trusted


def encode(value: Any) -> bytes:
    """Plain data as CBOR; raises ``ValueError`` for what :func:`decode` would refuse."""
    cbor.check_plain(value, DEPTH_MAX)
    return cbor.encode(value)


def shortened(proposal: bytes) -> bytes:
    """An encoded proposal for the log, in which a transaction that writes records of units has each text once.

    Hosts of every version apply it, because they read the log with :data:`decode_own`.
    """
    if len(proposal) < SHORTENED_BYTES_MIN or b'"content":' not in proposal:
        return proposal
    fields = decode_own(proposal)
    return cbor.encode_sharing(fields) if _writes_texts(fields) else proposal


def _writes_texts(fields: Any) -> bool:
    """Whether the origin and the number of a proposal are followed by such a transaction of a host."""
    if type(fields) is not list or len(fields) != 6 or fields[2] != TXN or type(fields[4]) is not list:
        return False
    keys = [step[1] for step in fields[4] if type(step) is list and len(step) > 2 and type(step[1]) is bytes]
    return any(key.startswith(TEXT_PREFIXES) for key in keys)


def decode(data: bytes) -> Any:
    """One plain CBOR value; raises :class:`DecodeError` on anything else."""
    return cbor.decode(data, DEPTH_MAX)
