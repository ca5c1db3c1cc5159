"""A build hook that puts ``examples/`` into the wheel, below the package ``cli``, where ``cli/examples.py`` finds it.

The option ``force-include`` would also copy the files into editable installations, and take those that git ignores.
"""

from __future__ import annotations

from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface


class Examples(BuildHookInterface):
    """Hatchling calls it before each build of a wheel."""

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        """Name each file, and its place in the wheel."""
        if version == "editable":
            return
        folder = Path(self.root, "examples")
        for path in sorted(folder.rglob("*")):
            if path.is_file() and not self.build_config.path_is_excluded(str(path.relative_to(self.root))):
                build_data["force_include"][str(path)] = f"cli/example_files/{path.relative_to(folder)}"
