"""Finds what repeats itself in a report, so that a terminal shows it once.  Pure."""

from __future__ import annotations

import re
from collections.abc import Callable, Hashable, Iterable

from argosy_core.rules.troubles.costs import row_of
from argosy_core.rules.troubles.report import Problem, some

#: The different remedies that a terminal shows for one kind of finding.
_REMEDIES_MAX = 3


def kind_of(finding: Problem) -> str:
    """Return the beginning of a finding's id that is the same for all of its kind."""
    return row_of(finding.id)


def name_of(finding: Problem) -> str:
    """Return the rest of a finding's id, which names what it is about."""
    return finding.id.removeprefix(f"{kind_of(finding)}/")


def by_kind(findings: Iterable[Problem]) -> list[list[Problem]]:
    """Group the findings of one check and kind that are equally urgent."""
    return _grouped(findings, lambda one: (one.check, kind_of(one), one.label, one.severity, one.is_advice))


def by_remedy(findings: Iterable[Problem]) -> list[list[Problem]]:
    """Group the findings whose remedies differ in nothing but each finding's own names."""

    def key(one: Problem) -> Hashable:
        texts = (one.remedy, one.fix, one.fix_on, one.details)
        return one.edit, one.edit_file, *(_without_names(one, text) for text in texts)

    return _grouped(findings, key)


def first_remedies(remedies: Iterable[list[Problem]]) -> tuple[list[list[Problem]], list[Problem]]:
    """Return the groups of :func:`by_remedy` to print, and the other findings.

    Only one edit is among them: each is long, and a health check differs for every site, since it has its host name.
    """
    shown: list[list[Problem]] = []
    omitted: list[Problem] = []
    for alike in remedies:
        if len(shown) == _REMEDIES_MAX or (alike[0].edit and any(other[0].edit for other in shown)):
            omitted += alike
        else:
            shown.append(alike)
    return shown, omitted


def by_wording(findings: Iterable[Problem]) -> list[list[Problem]]:
    """Group the findings whose summaries and reasons differ in nothing but each finding's own names."""
    return _grouped(findings, wording_of)


def wording_of(finding: Problem) -> tuple[str, str]:
    """Return a finding's summary and reason without its own names."""
    return _without_names(finding, finding.summary), _without_names(finding, finding.reason)


def merged_notes(notes: Iterable[str]) -> list[str]:
    """Merge the notes of the form ``NAME: TEXT`` that have the same text."""

    def key(note: str) -> Hashable:
        name, _, text = note.partition(": ")
        return (text,) if text and " " not in name else note

    return [
        f"{some(note.partition(': ')[0] for note in alike)}: {alike[0].partition(': ')[2]}" if alike[1:] else alike[0]
        for alike in _grouped(dict.fromkeys(notes), key)
    ]


def _without_names(finding: Problem, text: str) -> str:
    """Replace the finding's names, where they are whole words, with marks that tell them apart."""
    names = (finding.app, finding.machine, *name_of(finding).split("/"))
    for number, name in enumerate(names):
        if name:
            text = re.sub(rf"(?<![\w.@-]){re.escape(name)}(?![\w@-]|\.\w)", f"\0{chr(number + 1)}", text)
    return text


def _grouped[T](items: Iterable[T], key: Callable[[T], Hashable]) -> list[list[T]]:
    groups: dict[Hashable, list[T]] = {}
    for item in items:
        groups.setdefault(key(item), []).append(item)
    return list(groups.values())
