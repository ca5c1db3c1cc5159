"""The scripts of other projects that the console's page loads; ``hatch_build.py`` adds them to the installation."""

from __future__ import annotations

from importlib import metadata
from pathlib import Path

#: By the path of a URL: the installed file.  An editable installation has it too, outside the checkout.
SCRIPTS = {"/ui/vendor/plotly.js": "argosy/cli/vendor_files/plotly.js"}


def find(path: str) -> Path | None:
    """The script at a URL's path, if it is installed."""
    if path not in SCRIPTS:
        return None
    file = Path(str(metadata.distribution("argosy").locate_file(SCRIPTS[path])))
    return file if file.is_file() else None
