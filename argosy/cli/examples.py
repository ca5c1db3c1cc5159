"""The example files: where they are in this installation, and the command that copies them."""

from __future__ import annotations

import shutil
from pathlib import Path

import click

from .session import FAILED, USAGE, die


def folder() -> Path:
    """Where the examples are: inside this package if it comes from a wheel, else at the top of the source tree."""
    package = Path(__file__).resolve().parent
    shipped = package / "example_files"
    return shipped if shipped.is_dir() else package.parents[1] / "examples"


@click.command()
@click.argument("target", metavar="[FOLDER]", default="examples", type=click.Path(path_type=Path))
def examples(target: Path) -> None:
    """Copy the example files into a new folder.

    The examples are the Compose file and unit files from the manual, the demo's programs, and Terraform configurations.
    FOLDER is 'examples' by default; if it exists, it must be empty.
    """
    try:
        if target.exists() and (not target.is_dir() or any(target.iterdir())):
            die(f"{target} exists and is not an empty folder; name another one: argosy examples FOLDER", USAGE)
        _copy(folder(), target)
    except OSError as error:
        die(f"the examples cannot be copied to {target}: {error}", FAILED)
    click.echo(f"the examples are in {target}")


def _copy(source: Path, target: Path) -> None:
    """The copies can be edited even if the installation is read-only; scripts stay executable."""
    target.mkdir(parents=True, exist_ok=True)
    for path in sorted(source.iterdir()):
        if path.is_file():
            (target / path.name).touch(0o777 if path.stat().st_mode & 0o100 else 0o666)
            shutil.copyfile(path, target / path.name)
        elif path.name != "__pycache__":
            _copy(path, target / path.name)
