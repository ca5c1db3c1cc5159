"""Which units with storage keep running without their machine's lease.

Only a stored file with the stamp of ``../unitfile/dialect.py`` does: a unit that an earlier version has deployed stays
as it is. See docs/decisions/failover.md#a-container-can-follow-its-storage.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping

from ..unitfile import dialect, names, parser
from ..unitfile.spec import UnitSpec
from .writes import remote_volumes, written

_LOCAL = "OnPartition: while all its volumes are local, it keeps running when its machine loses the lease"
_REPLICATED = "OnPartition=keep: it also applies to replicated block volumes, for as long as the storage answers"


def _has_one_writer(spec: UnitSpec) -> bool:
    """Whether a service has volumes, and writes to no storage that lets a second machine in."""
    return spec.is_service and bool(spec.volumes) and not spec.shared_volumes and not any(remote_volumes(spec))


def _may_follow(spec: UnitSpec) -> bool:
    return spec.on_partition == "keep" and spec.container is not None and _has_one_writer(spec)


def keeps_local(spec: UnitSpec, content: str) -> bool:
    """Whether the default of a unit without replicated volumes is that of a unit without any."""
    return spec.is_stop_implied and _has_one_writer(spec) and dialect.is_stamped(content)


def followed(spec: UnitSpec, replicated: Collection[str]) -> list[str]:
    """The replicated volumes that decide whether a unit may run: those that it writes to, or else all of them."""
    return sorted(set(written(spec)).intersection(replicated) or replicated)


def follows_storage(spec: UnitSpec, content: str, kinds: Mapping[str, str]) -> bool:
    """Whether a unit whose replicated volumes have these kinds runs for as long as they accept its writes."""
    return (
        _may_follow(spec) and {kinds[one] for one in followed(spec, kinds)} == {"block"} and dialect.is_stamped(content)
    )


def to_store(unit: str, text: str, stored: str, replicated: Collection[str]) -> str:
    """A checked file with the stamp, if that can matter.  A file that has not changed gets it only if it does.

    ``stored``: the unit's text so far; ``replicated``: the names of all replicated volumes.
    """
    spec = _spec(unit, text)
    own = dialect.unmarked(text)
    if spec is None or not (_may_follow(spec) or (spec.is_stop_implied and _has_one_writer(spec))):
        return text
    is_same = stored.startswith(own)  # a release adds comments
    is_replicated = any(volume in replicated for volume in spec.volumes)
    matters = is_replicated != spec.is_stop_implied
    is_due = matters or not is_same
    is_kept = is_same and dialect.is_stamped(stored)
    return dialect.stamped(own) if (is_due or is_kept) and not parser.needs_legacy(unit, own) else text


def changes(unit: str, stored: str, new: str) -> list[str]:
    """The line of a plan for a file that gets the stamp."""
    if dialect.is_stamped(stored) or not dialect.is_stamped(new) or (spec := _spec(unit, new)) is None:
        return []
    return [_LOCAL if spec.is_stop_implied else _REPLICATED]


def _spec(unit: str, text: str) -> UnitSpec | None:
    """A template stands for its first instance."""
    try:
        return parser.load_shared(unit.replace("@.", "@1.") if names.parse(unit).is_template else unit, text)
    except ValueError:  # a timer
        return None
