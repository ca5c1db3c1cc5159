"""What an application has printed, such as the output of its health check.  It is as private as its log.  Pure.

Such output ends up in the reasons of releases, moves, quarantines and events, which are texts that any role may list.
So an :class:`Output` becomes text only as a *quotation*, ``⟦output of UNIT: TEXT⟧``, which stays recognizable however
the text around it is joined, stored or cut off.  Whatever hands a text out resolves its quotations for the receiver:
the control actor by the caller's role, and alerts and the host's log by withholding them all.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from dataclasses import dataclass

import msgspec

from kernel.util.one_line import last_line

lazy from .records import StateRecord

_OPENING = "⟦output of "
#: A text may have been cut off anywhere in a quotation.
_QUOTATION = re.compile(rf"{_OPENING}(?P<source>[^\s⟧]*?)(?:: (?P<text>[^⟧]*)|\S*$)⟧?")
_WITHOUT_MARKS = str.maketrans("⟦⟧", "[]")

#: Tells whether somebody may read the output of a source.  It also gets the application that the answer names, if any.
MayRead = Callable[[str, str], bool]


@dataclass(frozen=True, slots=True, repr=False)
class Output:
    """A text, and the unit or application that has printed it.  It is false if the text is empty."""

    source: str
    text: str

    def __bool__(self) -> bool:
        return bool(self.text)

    def __repr__(self) -> str:
        """Return the quotation, which is empty if the text is.  The text cannot end it early."""
        if not self.text:
            return ""
        return f"{_OPENING}{self.source}: {_resolved(self.text, _anybody, '').translate(_WITHOUT_MARKS)}⟧"


def check_output(state: StateRecord) -> Output:
    """Return the last line that a unit's failing health check has printed.  Nothing else reads that field."""
    return Output(state.unit, last_line(state.health_detail or ""))


def withheld(text: str) -> str:
    """Return a text without the output that it quotes."""
    return _resolved(text, _nobody, "")


def resolved_in(answer: object, may_read: MayRead, application: str = "") -> object:
    """Return data in which each quotation is replaced with its text, or with a note that it is withheld.

    A record that has a quotation becomes plain data.
    """
    if isinstance(answer, str):
        return _resolved(answer, may_read, application)
    if not isinstance(answer, list | tuple | dict | msgspec.Struct) or not _may_quote(answer):
        return answer
    if isinstance(answer, msgspec.Struct):
        return resolved_in(msgspec.to_builtins(answer, builtin_types=(bytes,)), may_read, application)
    if isinstance(answer, dict):
        named = answer.get("app")
        application = named if named and isinstance(named, str) else application
        return {key: resolved_in(value, may_read, application) for key, value in answer.items()}
    elements = [resolved_in(element, may_read, application) for element in answer]
    return elements if isinstance(answer, list) else tuple(elements)


def _may_quote(data: object) -> bool:
    """Search the encoded data, which is much quicker than a walk through a long listing."""
    try:
        return _OPENING.encode() in msgspec.msgpack.encode(data)
    except TypeError, ValueError, OverflowError:
        return True


def _resolved(text: str, may_read: MayRead, application: str) -> str:
    def resolve(quotation: re.Match[str]) -> str:
        if quotation["text"] is None:
            return ""
        source = quotation["source"]
        return quotation["text"] if may_read(source, application) else f"[the output of {source} is withheld]"

    return _QUOTATION.sub(resolve, text) if _OPENING in text else text


def _anybody(_source: str, _application: str) -> bool:
    return True


def _nobody(_source: str, _application: str) -> bool:
    return False
