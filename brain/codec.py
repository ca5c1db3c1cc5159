"""CBOR for commands and snapshots: the strict rules of ``kernel.cbor``, with a separate depth limit."""

from __future__ import annotations

from typing import Any, Final

from kernel import cbor
from kernel.cbor import DecodeError

__all__ = ["DEPTH_MAX", "DecodeError", "decode", "decode_own", "encode", "encode_own"]

#: How deep a value may nest.
DEPTH_MAX: Final = 16
#: Encodes without checks: for values that come entirely from decoded entries, which are plain data.
encode_own = cbor.encode
#: Decodes without checks, in a tenth of the time: for bytes that this cluster encoded and whose checksum is
#: correct.  May raise any exception on invalid CBOR.
decode_own = cbor.decode_trusted


def encode(value: Any) -> bytes:
    """Plain data as CBOR; raises ``ValueError`` for what :func:`decode` would refuse."""
    cbor.check_plain(value, DEPTH_MAX)
    return cbor.encode(value)


def decode(data: bytes) -> Any:
    """One plain CBOR value; raises :class:`DecodeError` on anything else."""
    return cbor.decode(data, DEPTH_MAX)
