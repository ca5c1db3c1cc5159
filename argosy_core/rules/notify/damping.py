"""Decides when the beginning and the end of troubles are reported, and which are reported together.

The store has what was reported, and since when the other troubles have been waiting.  Only the wait for a trouble's end
starts again under a new leader.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable
from itertools import groupby, islice
from typing import NamedTuple

from msgspec.structs import replace

from ..ingress.claims import family
from ..output import withheld
from ..troubles.incidents import BLOCKED_WRITES, has_own_remedy
from ..troubles.kinds import KINDS, OUTAGE_S, PROMPT_S
from ..troubles.planned import OUTAGES
from ..troubles.trouble import Incident, Kind, Subject, Trouble, Troubles, by_consequence
from .messages import INCIDENT, NOUNS, SITE_DOWN, TEXT_CHARS_MAX, one_line, whole_or_none
from .records import Entry, Group, Notice, Open, Reported, Waiting

#: Seconds that a trouble must last before it is reported, unless its kind has a longer delay.
BEGIN_S = PROMPT_S
#: Seconds that a trouble must be absent before its end is reported.
END_S = 30.0
#: A trouble flaps if it returns within ``FLAP_S`` of its reported end; it must then be absent for ``FLAP_END_S``.
FLAP_S = 3600.0
FLAP_END_S = 900.0
#: Seconds that a change waits for others which are about to be due, and the least time between two notices.
GROUP_S = 20.0
PAUSE_S = 30.0
#: In a group: the troubles that are described, and the characters of all names.
ENTRIES_MAX = 3
NAMES_CHARS_MAX = 1500
#: The most consequences that are listed below an incident.
CONSEQUENCES_MAX = 10
#: The most open troubles of a kind (others wait), and the most ended ones that are remembered.
OPEN_MAX = 200
ENDED_MAX = 500
#: The most waiting troubles that are stored.  The oldest are enough to raise the alarm.
WAITING_MAX = 100
#: Troubles that show within so many seconds of the first look existed before it.  Usage figures take that long.
BACKLOG_S = 15.0
#: Troubles that can take any site down.
_COMMON_CAUSES = (Kind.MACHINE_LOST, Kind.DISK_FULL, Kind.STORE_FULL, Kind.MACHINE_PROBLEM, Kind.STORAGE)
#: Troubles that turn into each other, and the kind that stands for them.
_SAME_MATTER: dict[str, Kind] = {
    Kind.UNIT_FAILED: Kind.RESTART_LOOP,
    Kind.UNIT_UNHEALTHY: Kind.RESTART_LOOP,
    Kind.DISK_LOW: Kind.DISK_FULL,
    Kind.BACKUP_OVERDUE: Kind.BACKUP_FAILED,
}


class Change(NamedTuple):
    """A notice, and the state that includes it.  A notice without groups has no news, and is not sent."""

    notice: Notice
    reported: Reported


class Departures(NamedTuple):
    """The open troubles, by id, that no longer have to do with the machine on which they began."""

    removed: frozenset[str] = frozenset()  # of machines that have left the cluster
    moved: frozenset[str] = frozenset()  # of backups that have since succeeded on another machine


class _Seen(NamedTuple):
    trouble: Open
    entry: Entry
    owner: str = ""  # the application, or the unit that belongs to none
    incident: Incident | None = None
    is_urgent: bool = False  # it is news even if its incident has been reported


class Damper:
    """Follows the troubles during one term of a leader."""

    def __init__(self) -> None:
        self._first_seen: dict[str, float] = {}
        self._last_seen: dict[str, float] = {}  # or when it was last impossible to tell
        self._first_look: float | None = None

    def resume(self, waiting: Waiting, now: float, wall: float) -> None:
        """Continue the delays that an earlier leader has begun.  This has no effect after the first look."""
        if self._first_look is None and waiting.since:
            self._first_seen = {key: now - max(0.0, wall - since) for key, since in waiting.since.items()}
            self._last_seen = dict.fromkeys(waiting.since, now)
            self._first_look = min(self._first_seen.values())

    def waiting(self, reported: Collection[str], now: float, wall: float) -> Waiting:
        """Return the oldest troubles whose ids are not among the reported ones."""
        unreported = (key for key in self._first_seen if key not in reported)
        return Waiting({key: wall - (now - self._first_seen[key]) for key in islice(unreported, WAITING_MAX)})

    def skip(self, now: float) -> None:
        """Note that the troubles could not be listed.  That time does not count as their absence."""
        self._last_seen = dict.fromkeys(self._last_seen, now)

    def observe(
        self, troubles: Troubles, reported: Reported, now: float, wall: float, departures: Departures = Departures()
    ) -> Change | None:
        """The change that is due, if any; the caller stores it.  ``now`` is monotonic."""
        present = _present(troubles)
        if self._first_look is None:
            self._first_look = now
        self._note(troubles, present, reported, now, departures.moved)
        room = Counter(one.kind for one in reported.open.values())
        due: dict[str, float] = {}
        for key, seen in present.items():
            if key not in reported.open and room[seen.trouble.kind] < OPEN_MAX:
                room[seen.trouble.kind] += 1
                due[key] = self._first_seen[key] + KINDS[Kind(seen.trouble.kind)].delay_s
        backlog = [key for key in due if self._first_seen[key] <= self._first_look + BACKLOG_S]
        for key, one in reported.open.items():
            if self._last_seen[key] < now:
                due[key] = self._last_seen[key] + (FLAP_END_S if one.is_flapping else END_S)
        first = min(due.values(), default=None)
        if first is None or first > now or 0 <= wall - reported.at < PAUSE_S:
            return None
        deadline = max(first + GROUP_S, now)
        if backlog:  # What an upgrade or the first target finds is one message, whatever the delays are.
            slowest = max(due[key] for key in backlog)
            deadline = max(deadline, min(slowest, self._first_look + BACKLOG_S + OUTAGE_S))
        for key in backlog + _related(present, due, deadline):
            due[key] = min(due[key], deadline)
        if any(now < at <= deadline for at in due.values()):
            return None
        ripe = [key for key, at in due.items() if at <= now]
        return _change(reported, present, ripe, wall, departures.removed, {one.id for one in troubles.incidents})

    def _note(
        self, troubles: Troubles, present: dict[str, _Seen], reported: Reported, now: float, moved: frozenset[str]
    ) -> None:
        """A short absence does not restart the wait for a beginning, or a trouble that flickers would stay unknown."""
        self._last_seen = {k: at for k, at in self._last_seen.items() if k in reported.open or now - at < END_S}
        self._first_seen = {key: at for key, at in self._first_seen.items() if key in self._last_seen}
        for key in present:
            self._first_seen.setdefault(key, now)
            self._last_seen[key] = now
        lost = {one.name for one in troubles.troubles if one.kind is Kind.MACHINE_LOST}
        lasting = {_matter(seen.trouble) for seen in present.values()}
        # A reported outage does not end because somebody begins to work on it.
        lasting |= {_matter(_seen(one).trouble) for one in troubles.troubles if one.is_planned}
        for key, one in reported.open.items():
            is_hidden = (
                one.kind not in (Kind.MACHINE_LOST, Kind.UNIT_UNPLACED) and one.machine in lost and key not in moved
            )
            is_known = one.kind not in NOUNS or troubles.is_complete(Kind(one.kind))
            if key not in self._last_seen or is_hidden or not is_known or _matter(one) in lasting:
                self._last_seen[key] = now


def _related(present: dict[str, _Seen], due: dict[str, float], deadline: float) -> list[str]:
    """Return the unreported causes and effects of the troubles that are due by the deadline."""
    waiting = {key: present[key] for key in due if key in present}
    ripe = [seen for key, seen in waiting.items() if due[key] <= deadline]
    owners = {seen.owner for seen in ripe}
    has_common_cause = any(seen.trouble.kind in _COMMON_CAUSES for seen in ripe)
    incidents = {seen.incident for seen in ripe if seen.incident is not None}
    has_outage = any(seen.trouble.kind in OUTAGES for seen in ripe)
    return [
        key
        for key, seen in waiting.items()
        if (seen.trouble.kind in OUTAGES and (has_common_cause or seen.owner in owners))
        or (seen.trouble.kind in _COMMON_CAUSES and has_outage)
        or seen.incident in incidents
    ]


def _matter(trouble: Open) -> tuple[str, str]:
    """Equal for a trouble and one that takes its place: a restart loop is not resolved when its unit gives up."""
    return _SAME_MATTER.get(trouble.kind, trouble.kind), trouble.name or trouble.summary


def _present(troubles: Troubles) -> dict[str, _Seen]:
    """By id.  A kind with too many to list counts as one trouble, since the listed ones are an arbitrary part."""
    present: dict[str, _Seen] = {}
    incidents = by_consequence(troubles.incidents)
    for kind, (_, plural) in NOUNS.items():
        listed = [one for one in troubles.troubles if one.kind == kind and not one.is_planned]
        if listed and (more := troubles.omitted.get(Kind(kind), 0)):
            summary = f"more than {len(listed)} {plural}"
            count = len(listed) + more
            some = one_line(", ".join(one.name for one in listed[:20]))
            entry = Entry(summary, f"they include {some}", details="argosy doctor")
            present[f"many/{kind}"] = _Seen(Open(kind, "", summary, count=count), entry)
        else:
            present |= {one.id: _below(incidents.get(one.id), one) for one in listed}
    return present


def _below(incident: Incident | None, trouble: Trouble) -> _Seen:
    seen = _seen(trouble)
    if incident is None:
        return seen
    opened = replace(seen.trouble, incident=incident.id, incident_summary=one_line(incident.summary))
    is_urgent = trouble.kind in OUTAGES or trouble.id == BLOCKED_WRITES
    return seen._replace(trouble=opened, incident=incident, is_urgent=is_urgent)


def _remedy(sentence: str, fix: str) -> str:
    """The steps of a remedy depend on each other, so all of them are shown, or none."""
    if max(len(sentence), len(fix)) > TEXT_CHARS_MAX:
        return "It is too long for a message. To see all of it: argosy doctor"
    return ": ".join(filter(None, (one_line(sentence).rstrip(".:"), one_line(fix))))


def _seen(trouble: Trouble) -> _Seen:
    summary = one_line(trouble.summary)
    name = one_line(trouble.name)
    machine = name if trouble.subject is Subject.MACHINE else one_line(trouble.machine)
    fix = f"{trouble.fix} (on {trouble.fix_on})" if trouble.fix_on else trouble.fix
    remedy = _remedy(trouble.remedy, fix)
    full_reason = trouble.alert_reason or trouble.reason
    reason = withheld(full_reason)
    if reason != full_reason:
        reason += "; 'argosy doctor' shows it"
    details = whole_or_none(trouble.details) or "argosy doctor"
    entry = Entry(summary, one_line(reason), remedy, details, sites=one_line(", ".join(trouble.sites)))
    unit = one_line(trouble.unit) if trouble.kind is Kind.BACKUP_FAILED else ""
    is_site = trouble.kind is Kind.ROUTE_DOWN and trouble.subject in (Subject.ROUTE, Subject.APP)
    opened = Open(trouble.kind.value, name, summary, machine, unit=unit, is_site=is_site)
    return _Seen(opened, entry, trouble.app or (family(trouble.unit) if trouble.unit else name))


def _change(
    reported: Reported,
    present: dict[str, _Seen],
    ripe: list[str],
    wall: float,
    removed: frozenset[str],
    incidents: Collection[str],
) -> Change:
    begun = {key: present[key] for key in ripe if key in present}
    ended = {key: _Seen(one, Entry(one.summary)) for key in ripe if (one := reported.open.get(key)) is not None}
    recent = {key: at for key, at in reported.ended.items() if abs(wall - at) < FLAP_S}
    for key in begun.keys() & recent.keys():
        seen = begun[key]
        trouble = replace(seen.trouble, is_flapping=True)
        begun[key] = seen._replace(trouble=trouble, entry=replace(seen.entry, is_flapping=True))
    recent = {key: at for key, at in recent.items() if key not in begun} | dict.fromkeys(ended, wall)
    matters = {_matter(seen.trouble) for seen in begun.values()}
    replaced = {key for key, one in reported.open.items() if key not in present and _matter(one) in matters}
    still = {key: one for key, one in reported.open.items() if key not in ended and key not in replaced}
    resolved = {key: seen for key, seen in ended.items() if key not in removed}
    if BLOCKED_WRITES in replaced and any(
        seen.incident and seen.trouble.kind == Kind.STORAGE for seen in begun.values()
    ):
        # What takes its place is only a consequence, so nothing else would say that writes continue.
        blocked = reported.open[BLOCKED_WRITES]
        resolved[BLOCKED_WRITES] = _Seen(blocked, Entry(blocked.summary))
    machines = {ended[key].trouble.machine for key in ended.keys() & removed}
    over = {seen.trouble.incident: seen.trouble.incident_summary for seen in resolved.values()}
    over = {incident: summary for incident, summary in over.items() if incident and incident not in incidents}
    groups = (
        *_incident_groups(begun, {one.incident_summary for one in still.values()}),
        *_groups({key: seen for key, seen in begun.items() if seen.incident is None}, False),
        *(_end_of_incident(incident, summary, still.values()) for incident, summary in over.items()),
        *_groups({key: seen for key, seen in resolved.items() if seen.trouble.incident not in over}, True),
        *_removals(machines),
    )
    past = {seen.trouble.incident for seen in ended.values()}.difference(incidents)
    still |= {key: replace(one, incident="", incident_summary="") for key, one in still.items() if one.incident in past}
    still |= {key: seen.trouble for key, seen in begun.items()}
    number = reported.number + 1 if groups else reported.number
    newest = dict(sorted(recent.items(), key=lambda pair: pair[1])[-ENDED_MAX:])
    return Change(Notice(number, wall, groups), Reported(number, wall if groups else reported.at, still, newest))


def _incident_groups(begun: dict[str, _Seen], told: Collection[str]) -> list[Group]:
    """Announce each incident with its consequences, unless its summary is ``told`` and none of them is urgent."""
    incidents: dict[Incident, dict[str, _Seen]] = {}
    for key, seen in begun.items():
        if seen.incident is not None:
            incidents.setdefault(seen.incident, {})[key] = seen
    groups = []
    for incident, members in incidents.items():
        if one_line(incident.summary) in told and not any(seen.is_urgent for seen in members.values()):
            continue
        outages = {key: seen for key, seen in members.items() if seen.trouble.is_site}
        groups += [replace(group, entries=()) for group in _groups(outages, False)]  # for the title
        groups.append(Group(INCIDENT, False, 1, (_entry_of(incident, outages | members),), ()))
    return groups


def _with_remedy(entry: Entry) -> str:
    return whole_or_none(f"{entry.summary}: {entry.reason}. {entry.remedy}") or f"{entry.summary}; see 'argosy doctor'"


def _entry_of(incident: Incident, members: dict[str, _Seen]) -> Entry:
    consequences = [
        _with_remedy(seen.entry) if has_own_remedy(key) else seen.entry.summary for key, seen in members.items()
    ]
    sites = dict.fromkeys(seen.trouble.name if seen.trouble.is_site else seen.entry.sites for seen in members.values())
    return Entry(
        summary=one_line(incident.summary),
        reason=one_line(incident.reason),
        remedy=_remedy(incident.remedy, incident.fix),
        details=whole_or_none(incident.details) or "argosy doctor",
        is_flapping=all(seen.entry.is_flapping for seen in members.values()),
        sites=one_line(", ".join(filter(None, sites))),
        consequences=_first(consequences),
    )


def _end_of_incident(incident: str, summary: str, still: Iterable[Open]) -> Group:
    remaining = [one.summary for one in still if one.incident == incident]
    return Group(INCIDENT, True, 1, (Entry(summary, consequences=_first(remaining)),), ())


def _first(consequences: list[str]) -> tuple[str, ...]:
    more = len(consequences) - CONSEQUENCES_MAX
    return (*map(one_line, consequences[:CONSEQUENCES_MAX]), *([f"{more} more problems"] if more > 0 else []))


def _removals(machines: set[str]) -> list[Group]:
    """Announce each machine once, however many troubles it has taken along."""
    troubles = {
        name: _Seen(Open(Kind.MACHINE_LOST.value, name, ""), Entry(f"{name} is no longer part of the cluster"))
        for name in machines
    }
    return [replace(group, is_removed=True) for group in _groups(troubles, True)]


def _group_of(seen: _Seen) -> str:
    return SITE_DOWN if seen.trouble.is_site else seen.trouble.kind


def _groups(troubles: dict[str, _Seen], have_ended: bool) -> list[Group]:
    ranks = {kind: rank for rank, kind in enumerate((SITE_DOWN, *NOUNS))}
    ordered = sorted(troubles.values(), key=lambda seen: (ranks.get(_group_of(seen), -1), seen.trouble.name))
    groups = []
    for kind, members in groupby(ordered, _group_of):
        group = list(members)
        names = []
        chars = 0
        for seen in group:
            chars += len(seen.trouble.name) + 2
            if chars <= NAMES_CHARS_MAX:
                names.append(seen.trouble.name)
        entries = tuple(seen.entry for seen in group[:ENTRIES_MAX])
        count = max(len(group), *(seen.trouble.count for seen in group))
        groups.append(Group(kind, have_ended, count, entries, tuple(names)))
    return groups
