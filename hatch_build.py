"""A build hook that puts the examples and the parts of the Debian package into the wheel, below the package ``cli``.

The option ``force-include`` would also copy the files into editable installations, and take those that git ignores.
"""

from __future__ import annotations

from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface

PLACES = {
    "examples": "cli/example_files",
    "deploy/debian": "cli/deploy_files/debian",
    "deploy/argosy.service": "cli/deploy_files/argosy.service",
}


class Examples(BuildHookInterface):
    """Hatchling calls it before each build of a wheel."""

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        """Name each file, and its place in the wheel."""
        if version == "editable":
            return
        for source, target in PLACES.items():
            top = Path(self.root, source)
            for path in [top, *sorted(top.rglob("*"))]:
                if path.is_file() and not self.build_config.path_is_excluded(str(path.relative_to(self.root))):
                    build_data["force_include"][str(path)] = str(target / path.relative_to(top))
