"""Tells Argosy's top-level packages from a user's modules of the same names."""

import os
import sys
from importlib.machinery import ModuleSpec, PathFinder
lazy from importlib.util import find_spec

ROOT = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
PACKAGES = ("actors", "brain", "cli", "fleet", "gateway", "host", "kernel", "metrics", "runners", "transport")


class _Finder:
    def __init__(self, root: str) -> None:
        self._root = root

    def find_spec(self, name: str, path: object = None, target: object = None) -> ModuleSpec | None:
        return PathFinder.find_spec(name, [self._root]) if name in PACKAGES else None


def prefer_own() -> None:
    """Import the packages from the first whole copy of Argosy in ``sys.path``, which may be that of a slot."""
    copies = (folder for folder in sys.path if os.path.isfile(os.path.join(folder, "actors", "raft_peer.py")))
    sys.meta_path.insert(0, _Finder(next(copies, ROOT)))


def refuse_shadows() -> None:
    """Raise ``ImportError`` if another module has the name of a package; a library must not replace it."""
    for name in PACKAGES:
        spec = find_spec(name)
        own = os.path.realpath(os.path.join(ROOT, name))
        if spec is not None and spec.origin and os.path.realpath(os.path.dirname(spec.origin)) != own:
            text = f"{spec.origin} hides Argosy's package {name!r}; rename it, or move it into a package of yours"
            raise ImportError(text, name=name, path=spec.origin)
