"""Writes the package for a system image to the file that its argument names.  The image's builder runs this program.

The package has no byte code, so that it is the same whichever Python assembles it.
"""

from __future__ import annotations

import sys
from pathlib import Path

import click

from . import package

_ARCHITECTURE = "amd64"


def main() -> None:
    """Write the package, or exit with the reason."""
    try:
        program = package.runnable(package.own_program(), _ARCHITECTURE)
        Path(sys.argv[1]).write_bytes(package.assemble(program, _ARCHITECTURE, click.echo, may_compile=False))
    except (package.PackageError, OSError) as error:
        sys.exit(f"Argosy's package cannot be assembled: {error}")


if __name__ == "__main__":
    main()
