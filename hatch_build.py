"""A build hook that adds the examples, the parts of the Debian package and plotly.js, below ``argosy/cli``.

The option ``force-include`` would also copy the checkout's files into editable installations, and take those that git
ignores.
"""

from __future__ import annotations

from importlib import metadata
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface

FROM_CHECKOUT = {
    "examples": "argosy/cli/example_files",
    "deploy/debian": "argosy/cli/deploy_files/debian",
    "deploy/argosy.service": "argosy/cli/deploy_files/argosy.service",
}
#: The package plotly is many times as large as its script, so only the build requires it.
FROM_PLOTLY = {
    "plotly/package_data/plotly.min.js": "argosy/cli/vendor_files/plotly.js",
    "plotly-{version}.dist-info/licenses/LICENSE.txt": "argosy/cli/vendor_files/plotly.LICENSE.txt",
}


class AddedFiles(BuildHookInterface):
    """Hatchling calls it before each build of a wheel."""

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        """Name each file, and its place in the wheel."""
        plotly = metadata.distribution("plotly")
        for source, target in FROM_PLOTLY.items():
            build_data["force_include"][str(plotly.locate_file(source.format(version=plotly.version)))] = target
        if version == "editable":
            return
        for source, target in FROM_CHECKOUT.items():
            top = Path(self.root, source)
            for path in [top, *sorted(top.rglob("*"))]:
                if path.is_file() and not self.build_config.path_is_excluded(str(path.relative_to(self.root))):
                    build_data["force_include"][str(path)] = str(target / path.relative_to(top))
