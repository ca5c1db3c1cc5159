"""Reads the rule of a router: ``Host`` and ``PathPrefix``, joined by ``&&``, ``||`` and parentheses."""

from __future__ import annotations

import re
from collections import deque
from typing import NamedTuple

from ...unitfile.ingress.routes import UNIT_ROUTES_MAX
from .labels import Untranslatable

TOKENS_MAX = 1000
DEPTH_MAX = 20
_TOKEN = re.compile(r"""`[^`]*`|"[^"]*"|\w+|&&|\|\||\S""")
_ARGUMENTS = {"host": re.compile(r"[\w.-]+"), "pathprefix": re.compile(r"/[\w./~@:+=-]*")}


class Match(NamedTuple):
    """One alternative of a rule."""

    host: str
    prefix: str  # as it is written


def matches(rule: str) -> list[Match]:
    """The alternatives of a rule; raises :class:`Untranslatable`."""
    tokens = deque([*_TOKEN.findall(rule), ""])
    try:
        if len(tokens) > TOKENS_MAX:
            raise Untranslatable("is too long")
        found = _either(tokens, 0)
        _expect(tokens, "")
        if not all(match.host for match in found):
            raise Untranslatable("matches any host name")
    except Untranslatable as error:
        raise Untranslatable(f"the rule {rule[:120]!r} {error}") from None
    return found


def _take(tokens: deque[str], token: str) -> bool:
    return tokens[0] == token and tokens.popleft() == token


def _expect(tokens: deque[str], token: str) -> None:
    if not _take(tokens, token):
        raise Untranslatable(f"cannot be parsed at {tokens[0][:40] or 'its end'}")


def _either(tokens: deque[str], depth: int) -> list[Match]:
    found = _both(tokens, depth)
    while _take(tokens, "||"):
        found += _both(tokens, depth)
    return found


def _both(tokens: deque[str], depth: int) -> list[Match]:
    found = _matcher(tokens, depth)
    while _take(tokens, "&&"):
        others = _matcher(tokens, depth)
        if len(found) * len(others) > UNIT_ROUTES_MAX:
            raise Untranslatable(f"has more than {UNIT_ROUTES_MAX} alternatives")
        pairs = [(one, other) for one in found for other in others]
        if any((one.host and other.host) or (one.prefix and other.prefix) for one, other in pairs):
            raise Untranslatable("requires two host names or two prefixes at once")
        found = [Match(one.host or other.host, one.prefix or other.prefix) for one, other in pairs]
    return found


def _matcher(tokens: deque[str], depth: int) -> list[Match]:
    if depth < DEPTH_MAX and _take(tokens, "("):
        found = _either(tokens, depth + 1)
    else:
        if (name := tokens[0].lower()) not in _ARGUMENTS:
            raise Untranslatable(f"has {tokens[0][:40] or 'nothing'} where only Host and PathPrefix are translated")
        tokens.popleft()
        _expect(tokens, "(")
        found = [_argument(name, tokens.popleft())]
        while _take(tokens, ","):
            found.append(_argument(name, tokens.popleft()))
    _expect(tokens, ")")
    return found


def _argument(matcher: str, token: str) -> Match:
    text = token[1:-1]
    if not token.startswith(("`", '"')) or not _ARGUMENTS[matcher].fullmatch(text):
        raise Untranslatable(f"has {token[:80] or 'nothing'} instead of a plain host name or path")
    return Match(text, "") if matcher == "host" else Match("", text)
