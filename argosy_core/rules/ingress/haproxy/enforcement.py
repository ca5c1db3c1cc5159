"""Keeps servers out of a configuration of HAProxy that lacks their protection.

Servers change at once, but rules only by a reload, which may fail.
So a configuration has an empty backend for each protection, by whose name a running worker shows what it enforces.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping

from ..offers import Protection
from ..proxy import Layout, Server, Wanted, short_digest

PREFIX = "enforces:"


def _stem(protection: Protection) -> str:
    return PREFIX + short_digest(repr(protection).encode())


def markers(layout: Layout) -> dict[str, str]:
    """The names of those backends, each with its route.  A name changes with the ranges, users or rate."""
    found = {}
    for route, options in layout.options.items():
        for kind, value in options.protections.items():
            rule = layout.users.get(options.password_secret) if kind == "password_secret" else value
            found[f"{_stem((route, kind))}:{short_digest(repr(rule).encode())}"] = route
    for route, names in layout.identities.items():
        found[f"{_stem((route, 'identities'))}:{short_digest(repr(names).encode())}"] = route
    return found


def withheld(wanted: Wanted, expected: Mapping[str, str], present: Collection[str]) -> dict[str, frozenset[Server]]:
    """The servers that must get no request, by route.

    ``expected``: the markers of the wanted layout, if that is known.  ``present``: those of a configuration.
    """
    lacking = expected.keys() - present
    enforced = {name.rpartition(":")[0] for name in present if wanted.layout is None or name in expected}
    exposed = {one for one, needs in wanted.required.items() if not enforced.issuperset(map(_stem, needs))}
    found = {expected[name]: wanted.servers.get(expected[name], frozenset()) for name in lacking}
    for route, servers in wanted.servers.items() if exposed else ():
        if some := frozenset(server for server in servers if server.instance in exposed):
            found.setdefault(route, some)
    return found
