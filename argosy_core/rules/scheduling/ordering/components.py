"""Strongly connected components of a directed graph, in linear time and without recursion.  Pure."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

#: By node, the nodes that its edges lead to.
Edges = Mapping[str, Iterable[str]]


def components(forward: Edges, backward: Edges) -> dict[str, str]:
    """By node, a representative of its component: two nodes have the same one if each reaches the other.

    ``backward`` has the edges of ``forward``, reversed.  This is Kosaraju's algorithm.
    """
    found: dict[str, str] = {}
    for root in reversed(_postorder(forward)):
        stack = [root]
        while stack:
            node = stack.pop()
            if node not in found:
                found[node] = root
                stack += backward.get(node, ())
    return found


def _postorder(edges: Edges) -> list[str]:
    """The nodes in the order in which a depth-first search leaves them."""
    left: list[str] = []
    seen: set[str] = set()
    stack = [(node, False) for node in edges]
    while stack:
        node, is_done = stack.pop()
        if is_done:
            left.append(node)
        elif node not in seen:
            seen.add(node)
            stack.append((node, True))
            stack += [(other, False) for other in edges.get(node, ())]
    return left
