"""Argosy's top-level packages, and how they are told from a user's modules of the same names."""

import os
import sys
from importlib.machinery import ModuleSpec, PathFinder
lazy from importlib.util import find_spec

#: The folder that holds the packages: that of an installation, a slot or a checkout.
ROOT = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
PACKAGES = ("actors", "argosy", "argosy_core", "kernel", "metrics", "transport")


class _Finder:
    def find_spec(self, name: str, path: object = None, target: object = None) -> ModuleSpec | None:
        return PathFinder.find_spec(name, [ROOT]) if name in PACKAGES else None


def prefer_own() -> None:
    """Import the packages from the copy of Argosy that this file belongs to, whatever comes first in ``sys.path``."""
    sys.meta_path.insert(0, _Finder())


def refuse_shadows() -> None:
    """Raise ``ImportError`` if another module has the name of a package; a library must not replace it."""
    for name in PACKAGES:
        spec = find_spec(name)
        own = os.path.realpath(os.path.join(ROOT, name))
        if spec is not None and spec.origin and os.path.realpath(os.path.dirname(spec.origin)) != own:
            text = f"{spec.origin} hides Argosy's package {name!r}; rename it, or move it into a package of yours"
            raise ImportError(text, name=name, path=spec.origin)
