"""``VolumeStorage=``: how a volume is stored if it is new."""

from __future__ import annotations

from dataclasses import dataclass

from ...wording import format_size
from .. import syntax

KINDS = ("block", "shared", "local")
SIZE_MIN = 16 * 1024**2
SIZE_MAX = 16 * 1024**4
_FORM = "VOLUME block|shared|local [size=10G] [sync=no]"


@dataclass(frozen=True, slots=True)
class VolumeStorage:
    """One line of the key."""

    volume: str
    kind: str = "block"
    size: int = 0  # 0: the default
    sync: bool | None = None  # None: the default


def parse(words: list[str]) -> VolumeStorage:
    """Read the words of a line; raises ``ValueError``."""
    if len(words) < 2 or words[1] not in KINDS:
        raise ValueError(f"expected {_FORM}")
    volume, kind, *options = words
    if options and kind == "local":
        raise ValueError("a local volume has no options")
    size = 0
    sync = None
    for option in options:
        name, _, value = option.partition("=")
        if name == "size":
            size = syntax.size(value)
            if not SIZE_MIN <= size <= SIZE_MAX:
                raise ValueError(f"{option} is not between {format_size(SIZE_MIN)} and {format_size(SIZE_MAX)}")
        elif name == "sync":
            sync = syntax.boolean(value)
        else:
            raise ValueError(f"{option!r} is not an option: expected {_FORM}")
    return VolumeStorage(volume, kind, size, sync)
