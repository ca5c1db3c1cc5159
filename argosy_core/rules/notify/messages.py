"""Writes notices as messages, in which text from users, units and agents stays text.

Apprise escapes markup for most services.  This module keeps such text on its line and out of headers, and disarms
mentions, which some services find even in escaped text.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence

from ..output import withheld
from ..troubles.kinds import KINDS, NOTIFIED
from ..url_passwords import without_credentials
from ..wording import utc
from .port import Message
from .records import Group, Notice
from .services import Service

#: The kinds of troubles that are reported, in the order of a message: what one is called, and several.
NOUNS = {kind.value: KINDS[kind].nouns for kind in NOTIFIED}
#: Outcomes that are reported once, and have no end.
UPDATE_LIVE = "update-live"
UPDATE_STOPPED = "update-stopped"
_NEWS = {UPDATE_LIVE: ("updated", "updates"), UPDATE_STOPPED: ("stopped update of", "stopped updates")}
#: The group of the routes that are down.  It comes first, so that even a message that is cut names the sites.
SITE_DOWN = "site-down"
#: The group of one common cause, whose entry lists the troubles that follow from it.
INCIDENT = "incident"
_HEADINGS = NOUNS | _NEWS | {SITE_DOWN: ("outage of", "sites down")}
#: The most characters of a title, and of one text in a notice.
TITLE_CHARS_MAX = 140
TEXT_CHARS_MAX = 500
_NOT_IN_TITLE = re.compile(r"[^A-Za-z0-9._@:/-]")
#: The first character of a mention or a link.  The @ of an instance's name is none, unless Discord would think so.
_MENTION = re.compile(r"(?<![A-Za-z0-9])@|@(?=everyone|here)|<(?=[!@#]|[a-z]+:)", re.IGNORECASE)
_ZERO_WIDTH_SPACE = "\u200b"
#: Stands for the id of the cluster, where that is the subject of a trouble.
_CLUSTER = "the cluster"
_CUT = "\n[cut; argosy doctor shows all]"
_REPEAT = "This may repeat an earlier message, whose delivery was not confirmed."


def one_line(text: str) -> str:
    """A text of limited length, without line breaks, control characters and invisible ones."""
    line = "".join(char if char.isprintable() else " " for char in text[: TEXT_CHARS_MAX + 1]).strip()
    return _cut(line, TEXT_CHARS_MAX, "...")


def whole_or_none(text: str) -> str:
    """Return a text with commands as one line, or nothing if it would be cut. Part of a command could do harm."""
    return one_line(text) if len(text) <= TEXT_CHARS_MAX else ""


def compose(
    notices: Sequence[Notice],
    service: Service,
    cluster: str,
    dropped: int = 0,
    may_repeat: bool = False,
    standby: str = "",
) -> tuple[Message, int]:
    """One message with as many of the first notices as fit, and the number of the last of them.

    ``dropped``: how many notices before these the target has missed.  ``standby``: one that sends its own.
    """
    parts = [_REPEAT] if may_repeat else []
    if dropped:
        parts.append(f"{dropped} earlier notices could not be delivered; argosy events shows what happened.")
    taken: list[Notice] = []
    for notice in notices:
        lines = (without_credentials(withheld(line)) for line in _lines(notice, cluster, standby))
        text = _disarmed("\n".join(lines), service)
        if taken and sum(len(part) + 2 for part in parts) + len(text) > service.chars_max:
            break
        parts.append(text)
        taken.append(notice)
    groups = [group for notice in taken for group in notice.groups]
    title = _cut("Argosy: " + "; ".join(_heading(group, cluster) for group in groups), TITLE_CHARS_MAX, "...")
    title = _disarmed(title, service)
    body = _whole_lines("\n\n".join(parts), service.chars_max)
    if service.needs_fence:
        body = "```\n" + body.replace("`", "'") + "\n```"
    is_good = all(group.has_ended or group.kind == UPDATE_LIVE for group in groups)
    return Message(title, body, "success" if is_good else "failure"), taken[-1].number


def trial(target: str, cluster: str) -> Message:
    """The message of ``notify test``."""
    return Message(
        "Argosy: test", f"Cluster {cluster[:8]} sends its notifications here, to the target {target}.", "info"
    )


def _heading(group: Group, cluster: str) -> str:
    one, several = _HEADINGS.get(group.kind, (group.kind, group.kind))  # a later version may have written it
    if group.is_removed:
        one = "removed machine"
        several = "removed machines"
    if group.kind == INCIDENT:
        text = " ".join(_NOT_IN_TITLE.sub("?", word.rstrip(",")) for word in group.entries[0].summary.split())
    elif group.count != 1 or not group.names:
        text = f"{group.count} {several}"
    else:
        text = f"{one} {_CLUSTER if group.names[0] == cluster else _NOT_IN_TITLE.sub('?', group.names[0])}"
    return f"resolved: {text}" if group.has_ended and not group.is_removed else text


def _lines(notice: Notice, cluster: str, standby: str) -> Iterator[str]:
    origin = f", from the standby {one_line(standby)}" if standby else ""
    yield f"Cluster {cluster[:8]}, notice {notice.number}, {utc(notice.at)}{origin}"
    for group in notice.groups:
        label = "Resolved" if group.has_ended else "Updated" if group.kind == UPDATE_LIVE else "Trouble"
        if group.is_removed:
            label = "Removed"
        for entry in group.entries:
            yield ""
            yield f"{label}: {entry.summary}"  # receivers match these labels
            # The first command only shows something.  A reason or a remedy may name one that replaces data.
            labelled = {"Sites": entry.sites, "Details": entry.details, "Reason": entry.reason, "Remedy": entry.remedy}
            yield from (f"{label}: {text}" for label, text in labelled.items() if text)
            yield from (f"{'Remains' if group.has_ended else 'Consequence'}: {text}" for text in entry.consequences)
            if entry.is_flapping:
                yield "This problem has recurred, so it is reported as resolved only after 15 minutes without it."
        others = [_CLUSTER if name == cluster else name for name in group.names[len(group.entries) :]]
        if others and group.entries:
            unnamed = group.count - len(group.names)
            yield ""
            yield f"Likewise: {', '.join(others)}" + (f", and {unnamed} more" if unnamed else "")


def _disarmed(text: str, service: Service) -> str:
    return _MENTION.sub(rf"\g<0>{_ZERO_WIDTH_SPACE}", text) if service.has_mentions else text


def _whole_lines(body: str, limit: int) -> str:
    """Shorten a message by whole lines, so that it never ends within a command."""
    return body if len(body) <= limit else body[: limit - len(_CUT) + 1].rpartition("\n")[0] + _CUT


def _cut(text: str, limit: int, mark: str) -> str:
    return text if len(text) <= limit else text[: limit - len(mark)] + mark
