"""The boot record: which of its two system images a machine starts, and how its last update ended.

The launcher and the updater share it.  Only the standard library, because the launcher must work
whatever an image contains.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, fields
from typing import Any, Self

#: Seconds that a new version has until it is kept or given up, whatever it does.
TRIAL_S = 300.0
#: Starts that a new version has, for crashes and power cuts.  A failed health check ends its trial at once.
TRIES = 3
#: Versions that are remembered as bad.
BAD_MAX = 50
#: How a version counts as found bad if an administrator has rolled it back.
LEFT = "left"


@dataclass
class _Stored:
    """A part of the record.  ``more`` holds fields of a later version, which must survive in what this one writes."""

    more: dict[str, Any] = field(default_factory=dict, kw_only=True)

    @classmethod
    def load(cls, stored: Mapping[str, Any]) -> Self:
        """The reverse of :meth:`dump`; a missing field has its default."""
        names = {one.name for one in fields(cls)} - {"more"}
        known = {name: value for name, value in stored.items() if name in names}
        return cls(**known, more={name: value for name, value in stored.items() if name not in names})

    def dump(self) -> dict[str, Any]:
        """The stored form."""
        known = {one.name: getattr(self, one.name) for one in fields(self) if one.name != "more"}
        return {**self.more, **known}


@dataclass
class SlotImage(_Stored):
    """What a slot contains."""

    state: str = ""  # ok, writing or unreadable; empty for a slot that was never written
    version: str = ""
    sequence: int = 0
    manifest: str = ""
    source: str = ""  # the file system that is mounted to start the image; empty for a directory

    @property
    def is_whole(self) -> bool:
        """Whether it can be started."""
        return self.state == "ok"


@dataclass
class BadImage(_Stored):
    """A version that did not work here."""

    version: str = ""
    reason: str = ""
    found: str = ""  # by the launcher: damaged, crashed or hung; by the updater: unwell or left


@dataclass
class UpdateEnd(_Stored):
    """How the last update ended."""

    manifest: str = ""
    version: str = ""
    result: str = ""  # committed or failed
    reason: str = ""
    returned: bool = False  # whether its reboot lock and its drain were given back


@dataclass
class Rollback(_Stored):
    """An administrator's order to return to the system in the other slot."""

    version: str = ""
    is_forced: bool = False
    failure: str = ""  # why it was given up


@dataclass
class BootRecord(_Stored):
    """Which slot is started."""

    seq: int = 0
    active: str = ""  # the slot that is known to be good; empty is what was installed before the first release
    trial: str = ""  # the slot on trial, with the starts that it has left, and its seconds
    tries: int = 0
    trial_s: float = TRIAL_S
    slots: dict[str, SlotImage] = field(default_factory=dict)
    bad: dict[str, BadImage] = field(default_factory=dict)  # by manifest; never installed again without an operator
    last: UpdateEnd | None = None
    refunds: int = 0  # tries that were given back because the host restarted on purpose
    probes: list[str] | None = None  # those that must pass before the current update ends; None without a baseline
    ceph: int = 0  # the major version of the storage's servers before that update; 0: not known
    rollback: Rollback | None = None

    @classmethod
    def load(cls, stored: Mapping[str, Any]) -> Self:
        """The reverse of :meth:`dump`."""
        record = super().load(stored)
        record.slots = {slot: SlotImage.load(image) for slot, image in stored.get("slots", {}).items()}
        record.bad = {manifest: BadImage.load(image) for manifest, image in stored.get("bad", {}).items()}
        record.last = UpdateEnd.load(stored["last"]) if stored.get("last") else None
        record.rollback = Rollback.load(stored["rollback"]) if stored.get("rollback") else None
        return record

    def dump(self) -> dict[str, Any]:
        """The stored form."""
        return {
            **super().dump(),
            "slots": {slot: image.dump() for slot, image in self.slots.items()},
            "bad": {manifest: image.dump() for manifest, image in self.bad.items()},
            "last": self.last.dump() if self.last is not None else {},
            "rollback": self.rollback.dump() if self.rollback is not None else None,
        }

    @property
    def other(self) -> str:
        """The slot that may be written."""
        return "B" if self.active == "A" else "A"

    @property
    def is_updating(self) -> bool:
        """Whether a system is on trial, or the lock of its update has yet to be given back."""
        return bool(self.trial) or (self.last is not None and not self.last.returned)

    @property
    def awaits_probes(self) -> bool:
        """Whether a committed update may still fail, so that no other machine may take it for a success."""
        return self.last is not None and self.last.result == "committed" and self.is_updating and bool(self.probes)

    @property
    def wants_rollback(self) -> bool:
        """Whether there is an order that has not been given up."""
        return self.rollback is not None and not self.rollback.failure

    def image(self, slot: str) -> SlotImage:
        """What a slot contains; an image without a state for one that was never written."""
        return self.slots.get(slot, SlotImage())

    def is_provisional(self, running: str) -> bool:
        """Whether the running system is on trial, or has failed its trial and is about to be left."""
        return running in self.slots and running != self.active

    def set_baseline(self, probes: Iterable[str], ceph: int) -> None:
        """Note what works before an update."""
        self.probes = list(probes)
        self.ceph = ceph

    def begin_trial(self, slot: str, seconds: float) -> None:
        """Start this slot next; it must be found healthy within so many seconds."""
        if not self.image(slot).is_whole:
            raise ValueError(f"slot {slot} is not whole")
        self.rollback = None
        self._try(slot, seconds)

    def _try(self, slot: str, seconds: float) -> None:
        self.trial = slot
        self.tries = TRIES
        self.trial_s = seconds
        self.refunds = 0
        self.last = None

    def order_rollback(self, order: Rollback | None) -> None:
        """Store or withdraw an order, unless it is too late for that."""
        if self.is_updating:
            raise ValueError("it is already changing its system")
        self.rollback = order

    def fail_rollback(self, reason: str) -> None:
        """Give the order up, if there still is one."""
        if self.rollback is not None and self.wants_rollback:
            self.rollback.failure = reason

    def begin_rollback(self, seconds: float) -> None:
        """Start the previous system on trial. The present one counts as bad, which every version respects."""
        if not self.wants_rollback:
            raise ValueError("the rollback was canceled")
        self._mark_bad(self.active, "an administrator has rolled it back", LEFT)
        self._try(self.other, seconds)

    def cancel_trial(self) -> None:
        """Forget a trial whose slot was never started."""
        self.trial = ""
        self.tries = 0

    def commit(self, running: str, pending_probes: Iterable[str] = ()) -> None:
        """Keep the running version, if it is still on trial."""
        if self.trial and self.trial == running:
            self.active = running
            self.rollback = None
            self.probes = list(pending_probes)
            self._end_trial("committed", "")

    def roll_back(self, running: str, reason: str) -> None:
        """Return to the version before, if the running one is still on trial."""
        if self.trial and self.trial == running:
            self.give_up(reason)

    def give_up(self, reason: str, found: str = "unwell") -> None:
        """Do not start the version on trial again, and remember it as bad."""
        self._mark_bad(self.trial, reason, found)
        self._end_trial("failed", reason)

    def _mark_bad(self, slot: str, reason: str, found: str) -> None:
        image = self.image(slot)
        if image.manifest:
            self.bad.pop(image.manifest, None)
            self.bad[image.manifest] = BadImage(image.version, reason, found)
            while len(self.bad) > BAD_MAX:
                del self.bad[next(iter(self.bad))]

    def _end_trial(self, result: str, reason: str) -> None:
        image = self.image(self.trial)
        self.last = UpdateEnd(image.manifest, image.version, result, reason)
        self.cancel_trial()

    def fail_after_trial(self, reason: str) -> None:
        """Note that the probes have failed on a system that stays."""
        self.probes = []
        if self.last is not None and self.last.result == "committed":
            self.last.result = "failed"
            self.last.reason = f"{reason}; it is not rolled back, because its newer Ceph may have rewritten the disk"

    def end_update(self) -> None:
        """The reboot lock and the drain of the last update were given back."""
        self._clear_baseline()
        present = self.image(self.active).manifest
        if present in self.bad and self.bad[present].found == LEFT:
            del self.bad[present]  # The machine has not left it after all.
        if self.last is not None and not self.last.returned:
            self.last.returned = True
            self.fail_rollback(self.last.reason)  # A commit would have removed the order.

    def _clear_baseline(self) -> None:
        self.probes = None
        self.ceph = 0

    def forget_bad(self, manifest: str) -> None:
        """Let an image that did not work (empty: all) be installed again."""
        self.bad = {name: image for name, image in self.bad.items() if manifest and name != manifest}
        if not manifest and self.last is not None and self.last.returned and not self.last.manifest:
            self.last = None  # The system of the installation has no manifest, so its failure is noted only here.
