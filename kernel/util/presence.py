"""Whether a file is there, for callers that create, replace or omit what is absent.

The methods of ``Path`` also answer no if they cannot tell. A failing disk or a closed folder would then look like a new
machine, or like a project without its files. These functions raise ``OSError`` instead.
"""

from __future__ import annotations

import stat
from pathlib import Path


def exists(path: Path) -> bool:
    """Whether anything is at a path; links are followed."""
    return _mode(path) != 0


def is_dir(path: Path) -> bool:
    """Whether a folder is there."""
    return stat.S_ISDIR(_mode(path))


def is_file(path: Path) -> bool:
    """Whether a regular file is there."""
    return stat.S_ISREG(_mode(path))


def _mode(path: Path) -> int:
    try:
        return path.stat().st_mode
    except FileNotFoundError, NotADirectoryError:
        return 0
