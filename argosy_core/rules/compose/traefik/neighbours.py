"""A router that gives no route leaves its requests to the routes of other services, without its protection."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping

from .labels import Labels, Untranslatable, local, named
from .routers import Candidate
lazy from . import rules


def exposed(found: Mapping[str, list[Candidate]], labels: Mapping[str, Labels]) -> dict[str, str]:
    """Those of the services with candidates that would get such requests, each with the service of that router."""
    by_host = dict[str, list[tuple[str, Candidate]]]()
    owners = dict[str, list[str]]()
    for name, candidates in found.items():
        for one in candidates:
            by_host.setdefault(one.route.host, []).append((name, one))
        for balancer in named(labels[name], "http.services"):
            owners.setdefault(balancer, []).append(name)
    causes = dict[str, str]()
    pending = [name for name in labels if name not in found]
    while pending:
        cause = pending.pop()
        for router in named(labels[cause], "http.routers").values():
            for name in (*owners.get(local(router.get("service", "")), ()), *_heirs(router, by_host)):
                if name not in causes:
                    causes[name] = cause
                    pending.append(name)
    return causes


def _heirs(router: Labels, by_host: Mapping[str, list[tuple[str, Candidate]]]) -> Iterator[str]:
    """The services with a route over which this router may prevail."""
    if router.get("service") == "api@internal":  # Traefik's dashboard
        return
    rule = router.get("rule", "")
    try:
        matches = rules.matches(rule)
        is_plain = "priority" not in router
    except Untranslatable:
        matches = [rules.Match(word, "") for word in set(re.findall(r"[\w.-]+", rule))]
        is_plain = False
    for host, prefix in matches:
        beside = by_host.get(host.lower().removesuffix("."), ())
        yield from (name for name, one in beside if not is_plain or prefix.startswith(one.route.path))
