"""Lets Python 3.14 read modules that have lazy imports: it imports those at once."""

from __future__ import annotations

import re
from importlib.machinery import SourceFileLoader

_LAZY = re.compile(rb"^lazy (?=from |import )", re.MULTILINE)


def without_lazy(source: bytes) -> bytes:
    return _LAZY.sub(b"", source)


def install() -> None:
    """Compile all further modules without the keyword."""
    compile_source = SourceFileLoader.source_to_code
    SourceFileLoader.source_to_code = lambda loader, source, *rest, **options: compile_source(
        loader, without_lazy(source), *rest, **options
    )
