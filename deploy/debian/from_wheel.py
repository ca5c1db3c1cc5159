"""Write the Debian package of a wheel, with manual pages: ``from_wheel.py WHEEL FOLDER ARCHITECTURE``."""

from __future__ import annotations

import gzip
import sys
import tempfile
from pathlib import Path

import click
from click_man.core import write_man_pages

from argosy.cli.main import cli
from argosy.cli.provision import downloads, package, runtime
from argosy.cli.provision.deb import File, Tree
from argosy_core.rules.version import VERSION


def man_pages() -> Tree:
    """A page for each command."""
    context = click.Context(cli)
    # click-man looks only at commands that are loaded
    cli.commands = {name: found for name in cli.list_commands(context) if (found := cli.get_command(context, name))}
    with tempfile.TemporaryDirectory() as folder:
        write_man_pages("argosy", cli, version=VERSION, target_dir=folder)
        pages = {page.name: gzip.compress(page.read_bytes(), mtime=0) for page in Path(folder).iterdir()}
    return {f"usr/share/man/man1/{name}.gz": File(content) for name, content in pages.items()}


@click.command()
@click.argument("wheel", type=click.Path(exists=True, path_type=Path))
@click.argument("folder", type=click.Path(path_type=Path))
@click.argument("architecture", type=click.Choice(list(package.ARCHITECTURES)))
def main(wheel: Path, folder: Path, architecture: str) -> None:
    """Write the package."""
    files = runtime.wheel_files(wheel)
    program = package.runnable(files, architecture)
    if any(name.endswith(".so") for name in files.keys() - program.keys()):
        click.echo(f"warning: no compiled modules; they need Python {runtime.PYTHON} on {architecture}", err=True)
    try:
        content = package.assemble(program, architecture, click.echo, man_pages())
    except package.PackageError as error:
        sys.exit(str(error))
    downloads.keep(folder / f"argosy_{VERSION}_{architecture}.deb", content)


if __name__ == "__main__":
    main()
