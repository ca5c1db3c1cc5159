"""Keeps the modules of a long-running program small. They take most of an idle host's memory.

An annotated function carries a second function, which computes its annotations. Only type checkers and tests read
those. They are dropped after each module, so that the next one reuses their memory.
"""

from __future__ import annotations

import sys
from collections.abc import Iterator
from importlib import machinery
from itertools import chain
from types import FunctionType, ModuleType
from typing import Any


def drop_annotations() -> None:
    """Drop the annotations of functions from all modules that are imported from now on. Classes keep theirs."""
    hook = machinery.FileFinder.path_hook(
        (machinery.ExtensionFileLoader, machinery.EXTENSION_SUFFIXES),
        (_LeanLoader, machinery.SOURCE_SUFFIXES),
        (machinery.SourcelessFileLoader, machinery.BYTECODE_SUFFIXES),
    )
    sys.path_hooks.insert(0, hook)
    sys.path_importer_cache.clear()


class _LeanLoader(machinery.SourceFileLoader):
    def exec_module(self, module: ModuleType) -> None:
        super().exec_module(module)
        for function in _functions_of(module):
            function.__annotate__ = None


def _functions_of(module: ModuleType) -> Iterator[FunctionType]:
    """Yield the functions and methods that a module defines. Its lazy imports and proxies stay untouched."""
    members = list(vars(module).values())
    classes = [one for one in members if issubclass(type(one), type) and one.__module__ == module.__name__]
    for member in chain(members, *(vars(one).values() for one in classes)):
        function = _unwrapped(member)
        if type(function) is FunctionType and function.__module__ == module.__name__:
            yield function


def _unwrapped(member: Any) -> object:
    if type(member) is property:
        return member.fget
    return member.__func__ if type(member) in (classmethod, staticmethod) else member
