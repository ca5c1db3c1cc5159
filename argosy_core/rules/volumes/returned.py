"""What becomes of the volumes of a lost machine that joins the recovered cluster.  Pure.

They are renamed, which needs no room. An application that still waits for all its volumes gets them back instead,
because they are its newest data, and may be its only data.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from itertools import batched
from typing import Annotated

from msgspec import Meta
from msgspec.structs import replace

from ..records import FormerVolume, Record, VolumeCopy
from . import old_copies

#: The most volumes in one request to join, whose size is limited.
PART_VOLUMES_MAX = 40


class Found(Record, frozen=True, omit_defaults=True):
    """Data on the machine."""

    volume: str
    kept_by: str = ""  # the id of a restore, if this is the data that it has replaced
    changed_at: float = 0.0  # seconds since 1970; 0 if it is empty
    is_unused: bool = False  # no unit used it before the machine was lost
    is_fixed: bool = False  # it cannot be renamed: it is mounted from elsewhere, or is part of another volume

    @property
    def becomes_copy(self) -> bool:
        """Whether there is anything to keep under another name."""
        return bool(self.changed_at) and not self.is_fixed


class Return(Record, frozen=True):
    """What a machine tells the cluster when it joins."""

    machine: str  # its former id,
    cluster: str  # and that of its former cluster
    time: Annotated[float, Meta(ge=0, le=1e11)]  # of its first attempt, so that the next ones choose the same names
    found: tuple[Found, ...] = ()
    is_split: bool = False  # It has only some volumes of its application, which therefore cannot resume.

    def parts(self) -> list[Return]:
        """Return what the machine sends in one request each: the volumes of one application."""
        groups: dict[str, list[Found]] = {}
        for one in self.found:
            groups.setdefault(_application(one.volume), []).append(one)
        return [
            replace(self, found=part, is_split=len(part) < len(group))
            for group in groups.values()
            for part in batched(group, PART_VOLUMES_MAX, strict=False)
        ] or [self]

    def name_of(self, found: Found) -> str:
        """Return the name of the old copy that some data becomes."""
        volume = f"{found.volume}-before-{found.kept_by}" if found.kept_by else found.volume
        return old_copies.name_of(volume, self.time)

    def set_aside(self, staying: Collection[str]) -> list[Found]:
        """Return the data that must leave its place, if these volumes keep their names."""
        return [one for one in self.found if one.kept_by or one.volume not in staying]

    def new_copies(self, staying: Collection[str], machine_name: str) -> Iterator[tuple[str, VolumeCopy]]:
        """Yield the names and the records of the old copies that the machine makes."""
        for one in self.set_aside(staying):
            if one.becomes_copy:
                former = FormerVolume(one.volume, (), self.time, was_restored=True, is_set_aside=True, is_returned=True)
                yield self.name_of(one), VolumeCopy(machine_name, (), former=former)


def inherited(
    found: Collection[Found], recorded: Mapping[str, VolumeCopy], busy: Collection[str], machine_name: str
) -> dict[str, VolumeCopy]:
    """Return those of the machine's former records that are valid again.  ``busy`` volumes must not be used.

    Those are its old copies, and the volumes of each application that still waits for all of them.  An application
    that has gone on with other data in one volume would get a mixture of two states.
    """
    present = {one.volume for one in found if not one.kept_by}
    old = {
        volume: copy
        for volume, copy in recorded.items()
        if old_copies.origin(copy) and (old_copies.former_name(copy) or volume) in present
    }
    given_up = set(map(old_copies.former_name, old.values()))
    used = {one.volume for one in found if not (one.kept_by or one.is_unused)} - given_up - old.keys()
    awaited = {one for one in used if one in recorded and one not in busy and not recorded[one].target}
    gone_on = set(map(_application, used - awaited))
    resumed = {volume: recorded[volume] for volume in awaited if _application(volume) not in gone_on}
    return {volume: replace(copy, machine=machine_name) for volume, copy in (old | resumed).items()}


def staying(records: Mapping[str, VolumeCopy]) -> list[str]:
    """Return the names under which the machine has the data of its inherited records."""
    return sorted(old_copies.former_name(copy) or volume for volume, copy in records.items())


def _application(volume: str) -> str:
    """The volumes of all units outside applications count as one group."""
    return volume.partition(".")[0] if "." in volume and not volume.startswith("/") else ""
