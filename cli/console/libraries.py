"""The scripts that the console's page takes from dependencies."""

from __future__ import annotations

from importlib.util import find_spec
from pathlib import Path

#: By the path of a URL: the package, and the file in it.
SCRIPTS = {"/ui/vendor/plotly.js": ("plotly", "package_data/plotly.min.js")}


def find(path: str) -> Path | None:
    """The script at a URL's path, if its package is installed; that is not imported."""
    if path not in SCRIPTS:
        return None
    package, name = SCRIPTS[path]
    spec = find_spec(package)
    file = Path(spec.origin).parent / name if spec is not None and spec.origin is not None else None
    return file if file is not None and file.is_file() else None
