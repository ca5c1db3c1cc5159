"""The settings of a schedule of backups, and which backups they keep.  Pure.

Clusters may share a repository, and ``restic forget`` cannot tell whose backups it deletes. So each snapshot has tags
with its cluster's id and its policy. A service gets the policy in a variable, because an earlier version ignores that,
whereas an unknown option would make its backups fail.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from datetime import UTC, datetime
from typing import NamedTuple

from msgspec import Struct, structs

from kernel.ports.backups import Snapshot

#: The default number of backups that are kept, and the value of ``keep`` with which none is deleted.
KEEP = 30
KEEP_ALL = 0
#: The days for each of which a new policy keeps a backup, unless it is given a rule of retention.
KEEP_DAILY = 30
#: The default days in which all data is read back, and the default time limit of a dump in seconds.
CHECK_DAYS = 30
DUMP_S = 4 * 3600
#: The variable of a backup's service that holds its policy.
VARIABLE = "ARGOSY_BACKUP_POLICY"
#: The prefix of the tag with the policy under which a backup was made.
POLICY_TAG = "argosy-policy="
_VALUE_MAX = 10**10
_IN_UNIT = re.compile(rf"^Environment={VARIABLE}=(\S+)$", re.MULTILINE)


class Policy(Struct, frozen=True):
    """A backup stays if any of the first four rules keeps it.  Raises ``ValueError``."""

    keep: int = KEEP  # the newest ones
    daily: int = 0  # the newest of each of the last days that have one, in UTC
    weekly: int = 0
    monthly: int = 0
    taken_over: int = 0  # other clusters' backups count as this one's if they are older than this time
    check_days: int = CHECK_DAYS  # 0: the repository is not checked
    dump_s: int = DUMP_S

    def __post_init__(self) -> None:
        for name, value in structs.asdict(self).items():
            if not (least := int(name == "dump_s")) <= value <= _VALUE_MAX:
                raise ValueError(f"{name} must be from {least} to {_VALUE_MAX}, not {value}")

    def __str__(self) -> str:
        """Its form in tags and unit files."""
        default = structs.asdict(Policy())
        given = structs.asdict(self).items()
        return "+".join(f"{name}:{value}" for name, value in given if name == "keep" or value != default[name])

    @classmethod
    def initial(cls, change: PolicyChange) -> Policy:
        """The policy that the first command changes.

        Stored policies omit the defaults of the fields, so those must never change: every version has to read the
        same rules from them.
        """
        return cls() if change.has_retention else cls(daily=KEEP_DAILY)

    @classmethod
    def parse(cls, text: str) -> Policy:
        """The reverse of ``str``.  A later version's rule may keep backups, so with one of those none is deleted."""
        given = {name: int(value) for name, _, value in (part.partition(":") for part in text.split("+"))}
        known = {name: value for name, value in given.items() if name in cls.__struct_fields__}
        return cls(**known if known == given else known | {"keep": KEEP_ALL})

    @classmethod
    def of_unit(cls, text: str, keep: int) -> Policy:
        """The policy in the file of a backup's service, whose command has the option ``--keep``."""
        return cls.parse(found[1]) if (found := _IN_UNIT.search(text)) else cls(keep)

    @classmethod
    def of_snapshot(cls, snapshot: Snapshot) -> Policy:
        """The policy under which a backup was made; if that is not known, one that deletes nothing."""
        try:
            return cls.parse(next(tag for tag in snapshot.tags if tag.startswith(POLICY_TAG)).partition("=")[2])
        except StopIteration, ValueError:
            return cls(KEEP_ALL)

    @property
    def is_plain(self) -> bool:
        """Whether ``--keep`` alone can express it."""
        return self == Policy(self.keep) and self.keep != KEEP_ALL

    @property
    def plain_keep(self) -> int:
        """The value of ``--keep`` in stored services.  By itself, it deletes no more than this policy does."""
        return KEEP_ALL if self.daily or self.weekly or self.monthly else self.keep

    def owns(self, snapshot: Snapshot) -> bool:
        """Whether retention may delete a snapshot.  Earlier versions did not record who made one."""
        return snapshot.is_own or snapshot.time < self.taken_over

    def changed(self, change: PolicyChange, now: float) -> Policy:
        """The policy after an operator's command."""
        given = {name: value for name in self.__struct_fields__ if (value := getattr(change, name, None)) is not None}
        new = structs.replace(self, **given, taken_over=int(now) if change.take_over else self.taken_over)
        if new.keep == KEEP_ALL and (change.daily or change.weekly or change.monthly):
            raise ValueError("all backups are kept, so a rule by age has no effect; add --keep with a number")
        return Policy(*structs.astuple(new))

    def continuing(self, earlier: Sequence[Snapshot], is_new: bool, takes_over: bool) -> Policy:
        """A policy that keeps at least as much as those of the existing backups that it would apply to.

        ``earlier``: the application's or volume's, the newest last; ``is_new``: they have no service now.
        """
        known = [one for one in earlier if any(tag.startswith(POLICY_TAG) for tag in one.tags)]
        latest = {one.cluster: one for one in known if (is_new if one.is_own else takes_over)}
        policies = [self, *map(Policy.of_snapshot, latest.values())]
        rules = {name: max(getattr(one, name) for one in policies) for name in ("keep", *_PERIODS)}
        keeps_all = any(one.keep == KEEP_ALL for one in policies)
        return structs.replace(self, **rules | ({"keep": KEEP_ALL} if keeps_all else {}))

    def in_words(self) -> str:
        """Which backups it keeps."""
        if self.keep == KEEP_ALL:
            return "all backups"
        ages = " and ".join(f"{count} {name}" for name in _PERIODS if (count := getattr(self, name)))
        return f"the last {self.keep} backups" + (f" and {ages} ones" if ages else "")


class PolicyChange(Struct, frozen=True, omit_defaults=True):
    """The options of a command; the settings that it leaves out stay as they are."""

    keep: int | None = None
    daily: int | None = None
    weekly: int | None = None
    monthly: int | None = None
    take_over: bool = False
    check_days: int | None = None
    dump_s: int | None = None

    @property
    def has_retention(self) -> bool:
        """Whether it says which backups to keep."""
        return any(rule is not None for rule in (self.keep, self.daily, self.weekly, self.monthly))


class Candidate(NamedTuple):
    """A backup, as retention sees it."""

    time: float
    is_usable: bool  # it is not known to be incomplete or damaged
    is_safe: bool
    is_marked: bool = False  # its data may be half-migrated
    is_unproved: bool = False  # it may lack files


_PERIODS: dict[str, Callable[[datetime], object]] = {
    "daily": datetime.date,
    "weekly": lambda moment: moment.isocalendar()[:2],
    "monthly": lambda moment: (moment.year, moment.month),
}


def kept(backups: Sequence[Candidate], policy: Policy) -> set[int]:
    """The positions of the backups that stay, of a list with the newest last.

    The last safe one always stays.  One that is not usable displaces no other, and an unsafe one stands for its day,
    week or month only if that has no safe one.  A marked one displaces no unmarked one, and an unproved one no
    proved one.
    """
    every = frozenset(range(len(backups)))
    unmarked = frozenset(number for number in every if not backups[number].is_marked)
    proved = frozenset(number for number in every if not backups[number].is_unproved)
    found: set[int] = set()
    for rivals in map(sorted, {every, unmarked, proved, unmarked & proved}):
        found.update(rivals[position] for position in _kept_of([backups[number] for number in rivals], policy))
    return found


def _kept_of(backups: Sequence[Candidate], policy: Policy) -> set[int]:
    every = range(len(backups))
    if policy.keep == KEEP_ALL:
        return set(every)
    usable = [number for number in every if backups[number].is_usable]
    found = {*every[-policy.keep :], *usable[-policy.keep :], *[one for one in usable if backups[one].is_safe][-1:]}
    for name, period_of in _PERIODS.items():
        best: dict[object, int] = {}
        for number in usable if (count := getattr(policy, name)) else ():
            period = period_of(datetime.fromtimestamp(backups[number].time, UTC))
            if period not in best or backups[number].is_safe >= backups[best[period]].is_safe:
                best[period] = number
        found.update(list(best.values())[-count:])
    return found


class Takeover(Struct, frozen=True):
    """What the next backup deletes once all existing backups count as this cluster's."""

    existing: int
    deleted: int
    deleted_of_others: int
    rules: str  # see :meth:`Policy.in_words`


def takeover(own: Sequence[Candidate], others: Sequence[Candidate], policy: Policy, now: float) -> Takeover:
    """Predict a takeover, assuming that the backup made with it is safe."""
    backups = [(one, False) for one in (*own, Candidate(now, True, True))]
    backups = sorted(backups + [(one, True) for one in others if one.time < policy.taken_over])
    staying = kept([one for one, _ in backups], policy)
    deleted = [is_foreign for number, (_, is_foreign) in enumerate(backups) if number not in staying]
    return Takeover(len(own) + len(others), len(deleted), sum(deleted), policy.in_words())
