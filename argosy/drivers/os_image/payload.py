"""What a system image has besides Debian's packages: the files of ``tree/``, and Argosy as it is installed here."""

from __future__ import annotations

import re
import tarfile
from collections.abc import Iterator
from importlib import metadata
from pathlib import Path

from argosy.packages import PACKAGES, ROOT

#: Where Argosy and its Python are in the image.
HOME = "usr/lib/argosy"
#: Dependencies that only a workstation needs, to assemble the Debian package; they take 100 MB.
DOWNLOADERS = frozenset({"pip", "py-rattler"})
#: Files of an installed package that only make sense where it is installed.
_LEFT_OUT = {"..", "__pycache__", ".pth", "direct_url.json", "RECORD", "REQUESTED"}
#: What Terraform leaves among the examples of a source tree; it may contain secrets.
_TERRAFORM_STATE = re.compile(r"/\.terraform|\.tfstate|\.tfvars")


def write(path: Path, epoch: int) -> None:
    """Write the files of ``tree/`` as a reproducible tar archive; ``epoch`` is the time of all of them."""
    write_folder(path, Path(__file__).parent / "tree", epoch)


def write_folder(path: Path, folder: Path, epoch: int) -> None:
    """Write a tar archive of the files in a folder.  They belong to root, and all users may read them."""
    with tarfile.open(path, "w", format=tarfile.GNU_FORMAT, dereference=True) as archive:
        for name, source in sorted(_files_below(folder, "")):
            entry = archive.gettarinfo(source, name)
            entry.uid = entry.gid = 0
            entry.uname = entry.gname = ""
            entry.mtime = epoch
            entry.mode = 0o755 if entry.mode & 0o100 else 0o644
            with open(source, "rb") as file:
                archive.addfile(entry, file)


def _files_below(folder: Path, prefix: str) -> Iterator[tuple[str, Path]]:
    for path in folder.rglob("*"):
        if path.is_file() and "__pycache__" not in path.parts:
            yield prefix + str(path.relative_to(folder)), path


def own_files() -> Iterator[tuple[str, Path]]:
    """Argosy's files without its dependencies, with their names in ``site-packages``."""
    installed = metadata.distribution("argosy")
    for file in installed.files or []:
        if not _LEFT_OUT & {*file.parts, file.suffix}:
            yield str(file), Path(str(installed.locate_file(file)))
    if re.search(r'"editable": ?true', installed.read_text("direct_url.json") or ""):
        root = Path(ROOT)
        for name in PACKAGES:
            yield from _files_below(root / name, f"{name}/")
        examples = _files_below(root / "examples", "argosy/cli/example_files/")  # where a wheel has them
        yield from ((name, path) for name, path in examples if not _TERRAFORM_STATE.search(name))
        yield from _files_below(root / "deploy/debian", "argosy/cli/deploy_files/debian/")
        yield "argosy/cli/deploy_files/argosy.service", root / "deploy/argosy.service"
        yield from ((path.name, path) for path in root.glob("argosy__mypyc.*.so"))  # if the tree is compiled
