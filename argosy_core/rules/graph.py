"""Follows the edges between named things, such as the dependencies of services.  Pure."""

from __future__ import annotations

from collections.abc import Callable, Collection


def reachable(name: str, edges: Callable[[str], Collection[str]]) -> set[str]:
    """Return every name that can be reached from ``name`` by following ``edges``, except ``name`` itself."""
    reached: set[str] = set()
    queue = list(edges(name))
    while queue:
        other = queue.pop()
        if other not in reached:
            reached.add(other)
            queue += edges(other)
    return reached - {name}
